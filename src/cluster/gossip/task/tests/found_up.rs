//! Test of gossiping the bitmap of healthy servers.

use super::*;
use lvs_base::clock::BootInstant;
use lvs_model::{state::fixture, verdict::{FoundUp, Numbering, asked_if_checked}};

#[tokio::test]
async fn bitmap_is_decoded_once_the_index_is_known() {
    let (one, two) = (free_addr(), free_addr());
    let members = speakers(&[("a", one), ("b", two)]);
    let mut a = Node::start(settings("a", "blue", one, 1, INTERVAL), &[], members.clone());
    let b = Node::start(settings("b", "blue", two, 1, INTERVAL), &[one], members);
    let (rules, r1) = (fixture::cluster().rules, fixture::target("http", "r1"));
    let service = &rules.services[&r1.service];
    let asked = asked_if_checked(service, &service.servers[&r1.server]);
    let (numbering, mut found_up) = (Numbering::of(&rules), FoundUp::default());
    assert!(found_up.insert(&numbering, &r1, asked));
    b.say(|word| word.found_up = found_up);
    let name: NodeName = "b".parse().unwrap();
    let read = |view: &ClusterView| {
        let found = view.observer_reports().get(&name).and_then(|report| report.found(&r1, asked));
        found.map(|found| found.seen)
    };
    a.sees("b's bits", |view| view.nodes.get(&name).is_some_and(|node| node.found_up.count() == 1)).await;
    assert_eq!(read(&a.view.borrow()), None);
    a.numberings.send_modify(|numberings| numberings.note(1, numbering, BootInstant::from_boot(Duration::ZERO)));
    a.sees("which server b finds up", |view| read(view) == Some(Finding::Up)).await;
}

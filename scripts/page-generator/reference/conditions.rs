//! The reference of conditions.

use super::blocks::{names, table};
use lvs_model::{Code, Topic};

const TOPICS: [(Topic, &str); 5] = [
    (Topic::Services, "Services and servers"),
    (Topic::Groups, "VIP groups"),
    (Topic::Bgp, "BGP"),
    (Topic::Nodes, "Nodes"),
    (Topic::Cluster, "Cluster"),
];

pub fn tables() -> String {
    let row = |code: &Code| {
        let entry = code.entry();
        let clients = entry.effect.on_clients();
        [names([code.name()]), entry.severity_text(), clients.into(), entry.explanation.into()]
    };
    let section = |(topic, heading)| {
        let rows = Code::ALL.iter().filter(|code| code.entry().topic == topic).map(row);
        format!("### {heading}\n{}", table(["code", "severity", "clients", "meaning"], rows))
    };
    TOPICS.map(section).concat()
}

//! Generates the tables of docs/conditions.md from the catalogue of conditions.

use lvs_model::{Code, Effect, Topic};
use std::fmt::Write;

const START: &str = "<!-- Generated from src/model/condition/catalogue.rs by scripts/fix. -->\n";
const END: &str = "<!-- End of the generated part. -->\n";

const TOPICS: [(Topic, &str); 5] = [
    (Topic::Services, "Services and servers"),
    (Topic::Groups, "VIP groups"),
    (Topic::Bgp, "BGP"),
    (Topic::Nodes, "Nodes"),
    (Topic::Cluster, "Cluster"),
];

/// Returns the manual's page with its generated part replaced.
pub fn with_current_tables(page: &str) -> String {
    let (before, rest) = page.split_once(START).expect("the page marks its generated part");
    let (_, after) = rest.split_once(END).expect("the generated part has an end");
    let mut tables = String::new();
    for (topic, heading) in TOPICS {
        let header = "| code | severity | clients | meaning |\n|---|---|---|---|";
        let _ = writeln!(tables, "\n### {heading}\n{header}");
        for code in Code::ALL.iter().filter(|code| code.entry().topic == topic) {
            let entry = code.entry();
            let (severity, clients) = (entry.severity, clients(entry.effect));
            let _ =
                writeln!(tables, "| `{code}` | {severity} | {clients} | {} |", entry.explanation);
        }
    }
    format!("{before}{START}{tables}\n{END}{after}")
}

const fn clients(effect: Effect) -> &'static str {
    match effect {
        Effect::VipDown | Effect::ServiceDown => "fail",
        Effect::ForwardingFails | Effect::SomeFail => "may fail",
        Effect::AtRisk => "at risk",
        Effect::Unaffected => "unaffected",
    }
}

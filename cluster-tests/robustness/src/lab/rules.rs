//! Evaluates the shipped alert rules with promtool, on a scrape that is held constant. A running
//! Prometheus would make every outage last for the rules' `for` times.

use super::system;
use crate::plan::topology::Host;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::{fs, process::Command};

const RULES: &str = include_str!("../../../../examples/prometheus/alerts.yml");
/// An outage must page within this many minutes.
const MINUTES: u8 = 2;

/// One scrape of each target of a job.
pub struct Job {
    pub name: &'static str,
    /// The metrics of each target, or `None` if it does not answer.
    pub targets: Vec<(Host, Option<String>)>,
}

/// Returns the jobs for which no critical alert fires, as promtool prints them.
pub fn without_page(jobs: &[Job]) -> Result<Option<String>> {
    let pages = r#"ALERTS{alertstate="firing", severity="critical"}"#;
    samples(jobs, &format!("group by (job) (up) unless on (job) {pages}"))
}

/// Returns the alerts that are pending or fire, as promtool prints them. The regular expression
/// `expected` names those to leave out.
pub fn alerts(jobs: &[Job], expected: Option<&str>) -> Result<Option<String>> {
    let expected = expected.unwrap_or_default();
    samples(jobs, &format!(r#"ALERTS{{alertname!~"{expected}",code!="vip_flapping"}}"#))
}

/// promtool prints the result of a query only if it differs from the expected one, which is empty.
fn samples(jobs: &[Job], query: &str) -> Result<Option<String>> {
    let series: Vec<Value> = jobs.iter().flat_map(series).collect();
    let test = json!({
        "rule_files": ["alerts.yml"],
        "evaluation_interval": "15s",
        "tests": [{
            "interval": "1m",
            "input_series": series,
            "promql_expr_test": [{ "expr": query, "eval_time": format!("{MINUTES}m") }],
        }],
    });
    let file = system::logs().join("last-scrape.json");
    fs::write(system::logs().join("alerts.yml"), RULES)?;
    fs::write(&file, test.to_string())?;
    let output = Command::new("promtool").args(["test", "rules"]).arg(file).output();
    let output = output.context("start promtool")?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let found = text.split_once("got:").map(|(_, found)| found.trim().to_owned());
    ensure!(output.status.success() || found.is_some(), "promtool fails: {text}");
    Ok(found)
}

fn series(job: &Job) -> Vec<Value> {
    let mut all = Vec::new();
    for (host, metrics) in &job.targets {
        let target = format!(r#"job="{}",instance="{host}""#, job.name);
        let up = format!("up {}", u8::from(metrics.is_some()));
        let lines = metrics.iter().flat_map(|text| text.lines()).chain([up.as_str()]);
        let samples = lines.filter(|line| !line.starts_with('#'));
        for (series, value) in samples.filter_map(|line| line.rsplit_once(' ')) {
            let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
            let values = vec![value; usize::from(MINUTES) + 1].join(" ");
            all.push(json!({ "series": format!("{name}{{{target},{labels}"), "values": values }));
        }
    }
    all
}

//! Splits a cluster file into parts for the parser, and applies the limits that need no parsing.

use super::limits::{ItemCounter, MAX_FILE_BYTES, MAX_FILES};
use crate::{
    document::{Part, sections},
    files::Input,
    problem::ProblemCollector,
};

/// The parts of a cluster file, each a TOML document of its own. A parsed tree takes 20 to 500
/// times the size of its text, so only one part is parsed at a time.
#[derive(Default)]
pub(super) struct Outline {
    /// One part for each `[[vip]]`, with its subtables.
    pub(super) vips: Vec<Part>,
    pub(super) services: Vec<ServiceParts>,
    /// Everything else, including pools, and groups and services that are written as inline tables.
    pub(super) rest: Part,
}

/// The parts of one `[[service]]`.
#[derive(Default)]
pub(super) struct ServiceParts {
    /// The service with its subtables, except for the servers.
    pub(super) own: Part,
    /// Its `[[service.server]]` tables, in batches.
    pub(super) servers: Vec<Part>,
}

impl Outline {
    /// The outline of each file; `None` and a problem if they are over a limit.
    pub(super) fn split(
        input: Input<'_>,
        problems: &mut ProblemCollector<'_>,
    ) -> Option<Vec<Self>> {
        let text = input.text;
        let max_bytes = problems.limit(MAX_FILE_BYTES);
        let max_files = problems.limit(MAX_FILES);
        if text.len() > max_bytes {
            let subject = if input.starts.is_empty() { "the file has" } else { "the files have" };
            problems.add_excess(0, format!("{subject} {} bytes: {max_bytes} at most", text.len()));
            return None;
        }
        let documents = input.documents();
        if documents.len() > max_files {
            let files = documents.len();
            problems.add_excess(0, format!("there are {files} files: {max_files} at most"));
            return None;
        }
        let mut outlines: Vec<Self> = Vec::new();
        let mut tallies = ItemCounter::all(problems);
        for (_, range) in documents {
            let rest = outlines.last().map_or_default(|last| Part::beside(&last.rest));
            let mut outline = Self { rest, ..Self::default() };
            let start = range.start;
            for section in sections(&text[range]).map(|section| section.shifted(start)) {
                let [vips, services, servers] = &mut tallies;
                let opened = match (section.is_array, section.depth, section.path) {
                    (true, 1, ["vip", _]) => Some(vips),
                    (true, 1, ["service", _]) => Some(services),
                    (true, 2, ["service", "server"]) => Some(servers),
                    _ => None,
                };
                let opens = opened.map(|tally| tally.count(section.at)).is_some();
                // Past a limit the rest is only counted.
                if tallies.iter().all(ItemCounter::is_within) {
                    outline.part_for(section.path, opens).push(&section, problems)?;
                    if matches!(section.path[0], "defaults" | "check" | "pool") {
                        problems.mark_shared(section.range());
                    }
                }
            }
            outlines.push(outline);
        }
        ItemCounter::check(&tallies, problems).then_some(outlines)
    }

    /// As in TOML, a subtable belongs to the latest entry of its array, however far back that is.
    /// `opens`: the section begins a VIP group, a service or a server.
    fn part_for(&mut self, path: [&str; 2], opens: bool) -> &mut Part {
        match path {
            ["vip", _] if opens => self.vips.push(Part::default()),
            ["service", ""] if opens => self.services.push(ServiceParts::default()),
            _ => {}
        }
        match (path, self.vips.last_mut(), self.services.last_mut()) {
            (["vip", _], Some(vip), _) => vip,
            (["service", "server"], _, Some(service)) => {
                if opens && service.servers.last().is_none_or(Part::is_full) {
                    service.servers.push(Part::default());
                }
                service.servers.last_mut().unwrap_or(&mut service.own)
            }
            (["service", _], _, Some(service)) => &mut service.own,
            _ => &mut self.rest,
        }
    }
}

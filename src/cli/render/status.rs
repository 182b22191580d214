//! Renders `status` as text, the most urgent first.

mod nodes;
mod problems;
mod services;
mod vips;

pub(super) use services::{TRAFFIC_HEADERS, state_cells, traffic_cells};

use super::{
    WIDTH,
    grid::{Cell, Grid, note_lines},
    health::headline,
    text::{Palette, Tone, clean, wrap},
};
use lvs_api::status::{Ratings, Status};
use lvs_base::clock::{BootClock, Clock, unix_ms};

const INDENT: usize = 2;
/// Text is not wrapped any narrower.
const MIN_WIDTH: usize = 60;

/// The detail and the form of the output.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StatusView {
    /// Adds the votes, the settings and the internals of Raft.
    pub(crate) verbose: bool,
    /// Adds standing advice.
    pub(crate) advice: bool,
    /// The width of text. Tables may exceed it rather than clip a name or an address.
    pub(crate) width: usize,
    pub(crate) palette: Palette,
    /// The time from which the ages of problems are counted.
    pub(crate) now_unix_ms: u64,
}

impl StatusView {
    /// The brief view, for a terminal with this many columns or for a pipe.
    pub(crate) fn new(columns: Option<usize>, palette: Palette) -> Self {
        let width = columns.map_or(WIDTH, |columns| columns.clamp(MIN_WIDTH, WIDTH));
        let now_unix_ms = unix_ms(BootClock.unix_now());
        Self { verbose: false, advice: false, width, palette, now_unix_ms }
    }

    /// Returns nothing if the body is empty.
    fn section(self, title: &str, body: Vec<String>) -> Vec<String> {
        if body.is_empty() {
            return body;
        }
        let title = wrap(&clean(title), self.width).into_iter();
        let title = title.map(|line| self.palette.paint(Tone::Strong, &line));
        [String::new()].into_iter().chain(title).chain(body).collect()
    }

    fn text(self, tone: Tone, text: &str) -> Vec<String> {
        note_lines(&Cell::new(tone, clean(text)), INDENT, self.width, self.palette)
    }

    fn table(self, grid: &Grid) -> Vec<String> {
        if grid.rows.is_empty() {
            return Vec::new();
        }
        grid.lines_with_notes(INDENT, WIDTH, self.width, self.palette)
    }
}

pub(crate) fn status(status: &Status, view: StatusView) -> String {
    let paint = |line: &Cell| view.palette.paint(line.tone, &line.text);
    let mut lines: Vec<String> = headline(status, view.width).iter().map(paint).collect();
    if status.cluster.is_none() {
        let heading = if status.not_started.is_some() { "NOT STARTED" } else { "no cluster" };
        lines.extend(wrap(&format!("{heading}, {}", nodes::viewpoint(status)), view.width));
    }
    let ratings = Ratings::new(status);
    lines.extend(problems::sections(status, view));
    lines.extend(vips::section(status, &ratings, view));
    if !status.is_vip_only() {
        lines.extend(services::sections(status, view));
        let foreign = status.foreign.iter().flat_map(|line| view.text(Tone::Plain, line));
        lines.extend(view.section("UNMANAGED IPVS SERVICES (on this node)", foreign.collect()));
    }
    lines.extend(nodes::sections(status, &ratings, view));
    lines.push(String::new());
    lines.join("\n")
}

#[cfg(test)]
mod tests;

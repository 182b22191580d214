//! Draws the screen of `top`.

use super::{
    event,
    grid::Cell,
    health::{headline, label, rating_tone, severity_tone},
    status::{TRAFFIC_HEADERS, state_cells, traffic_cells},
    text::{Palette, Tone, age, clean, clip, clip_cell, columns, timestamp, wrap_hard},
};
use crate::top::{MAX_RATES, Mode, Notice, Order, Top, TopRow};
use lvs_api::{
    Status,
    describe::{bytes, down_reason, joined, traffic, traffic_caveat, weight},
    explain::{self, Explanation},
    status::{Rating, Rotation, ServiceStatus, VerdictStatus},
};
use lvs_model::Event;
use ratatui::{
    Frame,
    buffer::Buffer,
    layout::{Constraint, Flex, Layout, Rect},
    style::{Color, Modifier, Style},
    text::{Line, Span},
    widgets::{Block, Borders, Clear, Padding, Paragraph, Sparkline},
};
use std::{collections::BTreeMap, time::Duration};

/// The smallest screen that fits a question and a few rows.
const MIN_SIZE: (u16, u16) = (60, 14);
/// The width of a dialog, unless the screen is narrower.
const DIALOG_WIDTH: u16 = 90;
/// The width of the labels in a dialog.
const LABEL_WIDTH: usize = 12;
/// No column is clipped below this.
const MIN_COLUMN: usize = 8;

/// The footer shows as many of these as fit.
const HINTS: [&str; 9] = [
    "? help",
    "q quit",
    "Enter explain",
    "Space fold",
    "d drain",
    "e enable",
    "/ filter",
    "o sort",
    "s switchover",
];

const KEYS: [(&str, &str); 12] = [
    ("Up, Down", "select a row; also k and j, Page Up and Page Down, Home and End"),
    ("Tab", "select the next service"),
    ("Enter", "explain the selected VIP group, service or server"),
    ("Space", "fold or unfold the selected service; also Left and Right"),
    ("f", "fold or unfold all services"),
    ("d", "drain the selected server"),
    ("e", "enable the selected server"),
    ("s", "move the selected row's VIP group to another director"),
    ("/", "filter by name or address"),
    ("Esc", "clear the filter"),
    ("o", "sort by problems, by traffic or by name"),
    ("q", "quit"),
];

/// Draws the whole screen. `now` is the time since `top` started.
pub(crate) fn top(frame: &mut Frame<'_>, top: &Top, now: Duration, palette: Palette) {
    let area = frame.area();
    if area.width < MIN_SIZE.0 || area.height < MIN_SIZE.1 {
        let text = format!("top needs {} columns and {} lines; q quits", MIN_SIZE.0, MIN_SIZE.1);
        let lines: Vec<Line<'_>> =
            wrap_hard(&text, area.width.into()).into_iter().map(Line::from).collect();
        return frame.render_widget(Paragraph::new(lines), area);
    }
    let mut screen = Screen { frame, top, palette, is_stale: top.staleness(now).is_some() };
    let (rows, cursor) = top.rows();
    let (vips, services) = rows.split_at(rows.partition_point(|row| matches!(row, TopRow::Vip(_))));
    let problems = problems(&top.status);
    let footer = footer(top, area.width.into());
    // The services get what the other panes leave, and the events what the services leave.
    let most = usize::from(area.height) / 5;
    let height = usize::from(area.height);
    let problems_height = if problems.is_empty() { 0 } else { 1 + problems.len().min(most - 1) };
    let vips_height = 2 + vips.len().min(most - 1);
    let head_height = 2 + headline(&top.status, area.width.into()).len().min(most);
    let rest = height.saturating_sub(head_height + problems_height + vips_height + footer.len());
    let services_height = (2 + services.len()).min(rest.saturating_sub(most));
    let heights = [
        head_height,
        problems_height,
        vips_height,
        services_height,
        rest - services_height,
        footer.len(),
    ];
    let [head, problems_area, vips_area, services_area, events_area, footer_area] =
        Layout::vertical(heights.map(|height| Constraint::Length(to_u16(height)))).areas(area);
    screen.header(head, now);
    let title = match problems_height.saturating_sub(1) {
        shown if shown < problems.len() => format!("Problems ({shown} of {})", problems.len()),
        all => format!("Problems ({all})"),
    };
    let inner = screen.pane(problems_area, &title);
    screen.lines(inner, problems.into_iter().map(|problem| vec![problem]));
    screen.table(
        vips_area,
        "VIP groups",
        &VIP_HEADERS,
        vips,
        Some(cursor).filter(|at| *at < vips.len()),
    );
    let title = services_title(top);
    screen.table(services_area, &title, &SERVICE_HEADERS, services, cursor.checked_sub(vips.len()));
    screen.events(events_area);
    screen.is_stale = false;
    screen.lines(footer_area, footer.into_iter().map(|line| vec![line]));
    screen.dialog(rows.get(cursor));
}

/// Replaces the lines and bars of a drawn screen, for a terminal without UTF-8.
pub(crate) fn to_ascii(screen: &mut Buffer) {
    for cell in &mut screen.content {
        let plain = match cell.symbol() {
            "─" => '-',
            "│" => '|',
            "┌" | "┐" | "└" | "┘" => '+',
            "▁" | "▂" | "▃" => '.',
            "▄" | "▅" | "▆" => ':',
            "▇" | "█" => '#',
            _ => continue,
        };
        cell.set_char(plain);
    }
}

struct Screen<'a, 'b> {
    frame: &'a mut Frame<'b>,
    top: &'a Top,
    palette: Palette,
    /// Stale data is drawn without its colours, which would claim that it still holds.
    is_stale: bool,
}

impl Screen<'_, '_> {
    fn style(&self, tone: Tone) -> Style {
        let colour =
            |colour| if self.palette.colours { Style::new().fg(colour) } else { Style::new() };
        match tone {
            _ if self.is_stale => Style::new().add_modifier(Modifier::DIM),
            Tone::Plain => Style::new(),
            Tone::Strong => Style::new().add_modifier(Modifier::BOLD),
            Tone::Faint => Style::new().add_modifier(Modifier::DIM),
            Tone::Good => colour(Color::Green),
            Tone::Warn => colour(Color::Yellow),
            Tone::Bad => colour(Color::Red).add_modifier(Modifier::BOLD),
        }
    }

    /// All text from the agent passes through here, and is made harmless. A line that exceeds
    /// `width` ends in `...`.
    fn line(&self, cells: Vec<Cell>, width: u16) -> Line<'static> {
        let texts: Vec<String> = cells.iter().map(|cell| clean(&cell.text)).collect();
        let shown = clip(texts.concat().trim_end(), width.into());
        let mut rest = shown.chars();
        let span = |(text, cell): (&String, &Cell)| {
            let part: String = rest.by_ref().take(text.chars().count()).collect();
            Span::styled(part, self.style(cell.tone))
        };
        texts.iter().zip(&cells).map(span).collect()
    }

    fn lines(&mut self, area: Rect, lines: impl IntoIterator<Item = Vec<Cell>>) {
        for (row, cells) in area.rows().zip(lines) {
            self.frame.render_widget(self.line(cells, row.width), row);
        }
    }

    /// Draws a rule with a title, and returns the area below it.
    fn pane(&mut self, area: Rect, title: &str) -> Rect {
        let mut title = self.line(vec![Cell::new(Tone::Strong, title)], area.width);
        title.push_span(" ");
        let block = Block::new().borders(Borders::TOP).title(title);
        let inner = block.inner(area);
        self.frame.render_widget(block, area);
        inner
    }

    fn header(&mut self, area: Rect, now: Duration) {
        let top = self.top;
        let status = &self.top.status;
        let first = match top.staleness(now) {
            Some((since, reason)) => {
                let since = age(since.as_secs().max(1) * 1000);
                vec![Cell::new(Tone::Bad, format!("STALE for {since}: {reason}"))]
            }
            None => headline(status, area.width.into()),
        };
        let heights = [Constraint::Fill(1), Constraint::Length(1), Constraint::Length(1)];
        let [first_rows, second_row, third_row] = Layout::vertical(heights).areas(area);
        let is_stale = std::mem::take(&mut self.is_stale);
        self.lines(first_rows, first.into_iter().map(|line| vec![line]));
        self.is_stale = is_stale;
        self.lines(second_row, [cluster_line(status)]);
        let total =
            top.traffic().map_or_else(|| "no traffic data".to_owned(), |total| traffic(&total));
        let text = match status.traffic.iter().find_map(traffic_caveat) {
            Some(caveat) => Cell::new(Tone::Warn, format!("{total}; {caveat}")),
            None => total.into(),
        };
        let room = usize::from(area.width).saturating_sub(columns(&text.text) + 2).min(MAX_RATES);
        let [left, right] =
            Layout::horizontal([Constraint::Fill(1), Constraint::Length(to_u16(room))])
                .areas(third_row);
        self.lines(left, [vec![text]]);
        let recent = top.rates.iter().skip(top.rates.len().saturating_sub(room)).copied();
        self.frame
            .render_widget(Sparkline::default().data(recent).style(self.style(Tone::Faint)), right);
    }

    /// Draws the rows around the cursor. Only those are formatted, since there may be 10,000.
    fn table(
        &mut self,
        area: Rect,
        title: &str,
        headers: &[&str],
        rows: &[TopRow<'_>],
        cursor: Option<usize>,
    ) {
        let room = usize::from(area.height).saturating_sub(2);
        let first =
            cursor.unwrap_or(0).saturating_sub(room / 2).min(rows.len().saturating_sub(room));
        let shown = &rows[first..rows.len().min(first + room)];
        let inner = if shown.len() < rows.len() {
            self.pane(
                area,
                &format!(
                    "{title}, rows {} to {} of {}",
                    first + 1,
                    first + shown.len(),
                    rows.len()
                ),
            )
        } else {
            self.pane(area, title)
        };
        let headers = headers.iter().chain(&TRAFFIC_HEADERS).chain(&["OUT/S", ""]);
        let mut table: Vec<Vec<Cell>> =
            vec![headers.map(|header| Cell::new(Tone::Faint, *header)).collect()];
        table.extend(shown.iter().map(|row| cells(self.top, row)));
        align(&mut table, usize::from(inner.width).saturating_sub(2));
        for (nth, (row, cells)) in inner.rows().zip(table).enumerate() {
            let is_selected = nth > 0 && cursor == Some(first + nth - 1);
            let marker = Cell::from(if is_selected { "> " } else { "  " });
            let line = self.line([marker].into_iter().chain(cells).collect(), row.width);
            let highlight = if is_selected { Modifier::REVERSED } else { Modifier::empty() };
            self.frame.render_widget(line.style(highlight), row);
        }
    }

    fn events(&mut self, area: Rect) {
        let top = self.top;
        let caveat = top.events_caveat.as_ref().map_or_default(|text| format!("; {text}"));
        let inner = self.pane(area, &format!("Events, newest first (UTC){caveat}"));
        let line = |one @ Event { unix_ms, kind, .. }: &Event| {
            // MM-DD hh:mm:ss
            let time = timestamp(*unix_ms).get(5..19).unwrap_or_default().replace('T', " ");
            vec![
                Cell::new(Tone::Faint, time),
                Cell::new(event::tone(*kind), format!(" {kind:<17} ")),
                one.headline().into(),
            ]
        };
        self.lines(inner, top.events.iter().rev().map(line));
    }

    fn dialog(&mut self, selected: Option<&TopRow<'_>>) {
        let screen = self.frame.area();
        let width = screen.width.min(DIALOG_WIDTH);
        let room = usize::from(width) - 4;
        let (title, lines, keys, scroll) = match (&self.top.mode, selected) {
            (Mode::Table | Mode::Filter, _) | (Mode::Explain { .. }, None) => return,
            (Mode::Help, _) => {
                let lines = KEYS.iter().flat_map(|(key, text)| labelled(key, text, room)).collect();
                (Cell::new(Tone::Strong, "Keys"), lines, "any key closes", 0)
            }
            (Mode::Confirm { question, .. }, _) => {
                let lines =
                    wrap_hard(question, room).into_iter().map(|line| vec![line.into()]).collect();
                (Cell::new(Tone::Warn, "Confirm"), lines, "y confirms, any other key cancels", 0)
            }
            (Mode::Explain { scroll }, Some(row)) => {
                let Explanation { subject, state, rating, entries, .. } =
                    explained(&self.top.status, row);
                let mut lines = vec![vec![Cell::new(rating_tone(rating), state)]];
                for entry in &entries {
                    for (nth, text) in entry.lines.iter().enumerate() {
                        lines.extend(labelled(
                            if nth == 0 { &entry.label } else { "" },
                            text,
                            room,
                        ));
                    }
                }
                let keys = "Up and Down scroll, any other key closes";
                (Cell::new(Tone::Strong, subject), lines, keys, usize::from(*scroll))
            }
        };
        let height = Constraint::Length(to_u16(lines.len() + 2));
        let [area] = Layout::vertical([height]).flex(Flex::Center).areas(screen);
        let [area] = Layout::horizontal([Constraint::Length(width)]).flex(Flex::Center).areas(area);
        let mut title = self.line(vec![" ".into(), title], width - 3);
        title.push_span(" ");
        let block = Block::bordered()
            .padding(Padding::horizontal(1))
            .title(title)
            .title_bottom(format!(" {keys} "));
        let inner = block.inner(area);
        self.frame.render_widget(Clear, area);
        self.frame.render_widget(block, area);
        let scroll = scroll.min(lines.len().saturating_sub(inner.height.into()));
        self.lines(inner, lines.into_iter().skip(scroll));
    }
}

fn to_u16(number: usize) -> u16 {
    u16::try_from(number).unwrap_or(u16::MAX)
}

/// Wraps `text` beside its label.
fn labelled(label: &str, text: &str, width: usize) -> Vec<Vec<Cell>> {
    let line = |(nth, line): (usize, String)| {
        let label = if nth == 0 { label } else { "" };
        vec![Cell::new(Tone::Strong, format!("{label:<LABEL_WIDTH$}")), line.into()]
    };
    wrap_hard(&clean(text), width - LABEL_WIDTH).into_iter().enumerate().map(line).collect()
}

fn explained(status: &Status, row: &TopRow<'_>) -> Explanation {
    match row {
        TopRow::Vip(vip) => explain::vip(status, vip, None),
        TopRow::Service(service) => explain::service(status, service),
        TopRow::Server(service, server) => explain::server(service, server),
    }
}

fn cluster_line(status: &Status) -> Vec<Cell> {
    let Some(cluster) = &status.cluster else {
        return vec![format!("as seen by {}", status.this).into()];
    };
    let reachable = status.nodes.iter().filter(|node| node.reachable).count();
    let all = status.nodes.len();
    let quorum = match cluster.leader.as_ref().filter(|_| cluster.quorum) {
        Some(leader) => format!("leader {leader}").into(),
        None => Cell::new(Tone::Bad, "NO QUORUM"),
    };
    let tone = if reachable < all { Tone::Warn } else { Tone::Plain };
    vec![
        Cell::new(tone, format!("{reachable} of {all} nodes reachable, ")),
        quorum,
        format!(", revision {}, as seen by {}", cluster.revision, status.this).into(),
    ]
}

fn problems(status: &Status) -> Vec<Cell> {
    let problems = status.problem_conditions();
    problems
        .map(|of| Cell::new(severity_tone(of.severity), format!("{}: {of}", of.severity)))
        .collect()
}

fn services_title(top: &Top) -> String {
    let listed = top.status.services.len();
    let all = top.status.counts.services;
    let part = (listed < all).then(|| format!("{listed} of {all} (run `top NAME` for another)"));
    let order = match top.order {
        Order::Name => None,
        Order::Problems => Some("problems first".to_owned()),
        Order::Traffic => Some("busiest first".to_owned()),
    };
    let filter = (!top.filter.is_empty()).then(|| format!("matching {}", top.filter));
    joined(
        &[Some("Services".to_owned()), part, filter, order]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>(),
    )
}

/// Returns the last lines of the screen: the result of an action, the filter, or the keys.
fn footer(top: &Top, width: usize) -> Vec<Cell> {
    const MAX_LINES: usize = 3;
    let (tone, text) = match &top.notice {
        _ if top.mode == Mode::Filter => return vec![format!("filter: {}_", top.filter).into()],
        None => {
            let lines = (1..=HINTS.len()).map(|count| HINTS[..count].join("  "));
            let line = lines.take_while(|line| columns(line) <= width).last();
            return vec![Cell::new(Tone::Faint, line.unwrap_or_default())];
        }
        Some(Notice::Working) => (Tone::Warn, "waiting for the agent".to_owned()),
        Some(Notice::Done(text)) => (Tone::Strong, text.clone()),
        Some(Notice::Failed(text)) => (Tone::Bad, format!("error: {text}")),
    };
    wrap_hard(&text, width).into_iter().take(MAX_LINES).map(|line| Cell::new(tone, line)).collect()
}

const VIP_HEADERS: [&str; 4] = ["NAME", "ADDRESSES", "STATE", "HELD FOR"];
const SERVICE_HEADERS: [&str; 5] = ["NAME", "ADDRESS", "STATE", "HEALTH", "WEIGHT"];

/// Returns the cells under a table's own headers, then the traffic, then a remark.
fn cells(top: &Top, row: &TopRow<'_>) -> Vec<Cell> {
    let status = &top.status;
    let (mut cells, remark): (Vec<Cell>, Option<String>) = match row {
        TopRow::Vip(vip) => {
            let Explanation { state, rating, .. } = explained(status, row);
            let held = vip.held_ms.map_or_else(|| "-".to_owned(), age);
            let state = Cell::new(rating_tone(rating), state);
            let name = Cell::new(Tone::Strong, vip.name.as_str());
            (vec![name, joined(&vip.addresses).into(), state, held.into()], vip.why_unheld.clone())
        }
        TopRow::Service(service) => {
            let (health, tone) = label(explained(status, row).health);
            let is_folded = top.is_folded(service);
            let marker = if is_folded { '+' } else { '-' };
            let cells = vec![
                Cell::new(Tone::Strong, format!("{marker} {}", service.name)),
                service.listens.as_str().into(),
                Cell::new(tone, format!("{}/{} in", service.servers_in(), service.servers.len())),
                Cell::new(tone, health.to_ascii_lowercase()),
                "".into(),
            ];
            (cells, is_folded.then(|| hidden_problems(service)))
        }
        TopRow::Server(_, server) => {
            let [state, health] = state_cells(server);
            let name = format!("    {}", server.name);
            let address = server.address.to_string();
            let has_problem = server.state == Rotation::Out && !server.is_waiting()
                || server.verdict == VerdictStatus::Down;
            let cells =
                vec![name.into(), address.into(), state, health, weight(server).to_string().into()];
            (cells, has_problem.then(|| down_reason(server).unwrap_or_else(|| server.why.clone())))
        }
    };
    cells.extend(traffic_cells(row.traffic()));
    let out = row.traffic().map(|traffic| traffic.out_bytes_per_s).filter(|out| *out > 0);
    cells.push(out.map_or_else(|| Cell::new(Tone::Faint, "-"), |out| bytes(out).into()));
    cells.push(clean(&remark.unwrap_or_default()).into());
    cells
}

/// Names the servers of a folded service that are not well: `down: r2, r3; drained: r4`.
fn hidden_problems(service: &ServiceStatus) -> String {
    let mut by_state = BTreeMap::<_, Vec<_>>::new();
    for server in &service.servers {
        by_state.entry(Rating::of_server(server)).or_default().push(&server.name);
    }
    let unwell = by_state.iter().filter(|((rating, _), _)| *rating != Rating::Ok);
    let parts = unwell.map(|((_, state), names)| format!("{state}: {}", joined(names)));
    parts.collect::<Vec<_>>().join("; ")
}

/// Pads the cells into columns. The remark takes what is left. If the others do not fit, the byte
/// rates go first, and then the widest columns shrink.
fn align(table: &mut [Vec<Cell>], width: usize) {
    /// The traffic columns have fixed widths, so that they stay in place when the numbers change.
    const TRAFFIC_WIDTHS: [usize; 4] = [5, 5, 7, 7];
    const KEPT_TRAFFIC: usize = 2;
    const GAP: usize = 2;
    let own = table[0].len() - TRAFFIC_WIDTHS.len() - 1;
    let widest =
        |column: usize| table.iter().map(|row| columns(&row[column].text)).max().unwrap_or(0);
    let mut widths: Vec<usize> = (0..own).map(widest).chain(TRAFFIC_WIDTHS).collect();
    while widths.iter().map(|width| width + GAP).sum::<usize>() > width + GAP {
        if widths.len() > own + KEPT_TRAFFIC {
            widths.pop();
            table.iter_mut().for_each(|row| drop(row.remove(widths.len())));
            continue;
        }
        match widths.iter_mut().max() {
            Some(widest) if *widest > MIN_COLUMN => *widest -= 1,
            _ => break,
        }
    }
    for row in table {
        for (column, (cell, width)) in row.iter_mut().zip(&widths).enumerate() {
            let text = clip_cell(&cell.text, *width);
            let padding = " ".repeat(width - columns(&text));
            let gap = " ".repeat(GAP);
            let parts = if column < own { [text, padding, gap] } else { [padding, text, gap] };
            cell.text = parts.concat();
        }
    }
}

#[cfg(test)]
mod tests;

//! The state of `lvs-agent top`, and what its keys do. Times are measured from its start.

mod rows;

pub(crate) use rows::{Order, TopRow};

use lvs_api::{
    ServerOfService, Status,
    describe::count,
    status::{Rotation, ServerStatus, ServiceStatus, Traffic, VipStatus},
};
use lvs_model::{Event, VipName};
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use rows::{Folds, RowId};
use std::{collections::VecDeque, time::Duration};

/// More than any terminal shows.
const MAX_EVENTS: usize = 200;
/// The number of updates in the chart of new connections.
pub(crate) const MAX_RATES: usize = 30;
/// An update may be this late before the screen calls its data stale.
const MAX_DELAY: Duration = Duration::from_secs(3);
/// The number of rows that Page Up and Page Down move.
const PAGE: isize = 10;
const MAX_FILTER_CHARS: usize = 63;

/// A change to the cluster. It names its target, so it cannot hit another one if the rows move.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum TopAction {
    Drain(ServerOfService),
    Enable(ServerOfService),
    SwitchOver(VipName),
}

/// The effect of a key press.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum KeyEffect {
    Perform(TopAction),
    Quit,
}

/// The part of the screen that receives the keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    Table,
    Filter,
    Help,
    /// The explanation of the selected row, scrolled by some lines.
    Explain {
        scroll: u16,
    },
    Confirm {
        action: TopAction,
        question: String,
    },
}

/// The progress or result of the last action.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Notice {
    Working,
    Done(String),
    Failed(String),
}

pub(crate) struct Top {
    pub(crate) status: Status,
    /// New connections per second at the latest updates, oldest first.
    pub(crate) rates: VecDeque<u64>,
    /// Oldest first.
    pub(crate) events: Vec<Event>,
    /// The reason why `events` may be incomplete.
    pub(crate) events_caveat: Option<String>,
    pub(crate) filter: String,
    pub(crate) order: Order,
    pub(crate) mode: Mode,
    pub(crate) notice: Option<Notice>,
    folds: Folds,
    interval: Duration,
    updated_at: Duration,
    /// The error of the last update, if it failed.
    error: Option<String>,
    /// The selection follows this row. If that has gone, it stays at `position`.
    selected: Option<RowId>,
    position: usize,
}

impl Top {
    pub(crate) fn new(status: Status, interval: Duration) -> Self {
        Self {
            folds: Folds::new(&status),
            status,
            rates: VecDeque::new(),
            events: Vec::new(),
            events_caveat: None,
            filter: String::new(),
            order: Order::Problems,
            mode: Mode::Table,
            notice: None,
            interval,
            updated_at: Duration::ZERO,
            error: None,
            selected: None,
            position: 0,
        }
    }

    /// Takes the result of an update. After an error, the previous status stays on the screen.
    pub(crate) fn update(&mut self, status: Result<Status, String>, now: Duration) {
        match status {
            Ok(status) => {
                self.status = status;
                self.updated_at = now;
                self.error = None;
                if self.rates.len() == MAX_RATES {
                    self.rates.pop_front();
                }
                self.rates.push_back(self.traffic().map_or(0, |total| total.connections_per_s));
            }
            Err(error) => self.error = Some(error),
        }
    }

    /// Adds events that were not seen before.
    pub(crate) fn add_events(&mut self, events: Vec<Event>) {
        self.events.extend(events);
        self.events.sort_by_key(|event| event.unix_ms);
        self.events.drain(..self.events.len().saturating_sub(MAX_EVENTS));
    }

    /// Returns the age of the status and the reason for it, if the status is out of date.
    pub(crate) fn staleness(&self, now: Duration) -> Option<(Duration, &str)> {
        let age = now.saturating_sub(self.updated_at);
        let is_late = age > self.interval + MAX_DELAY;
        let reason = self.error.as_deref().or(is_late.then_some("the agent is not responding"));
        reason.map(|reason| (age, reason))
    }

    /// Returns the sum over the active directors, if any of them has reported.
    pub(crate) fn traffic(&self) -> Option<Traffic> {
        self.status.traffic.iter().filter_map(|director| director.traffic).reduce(|a, b| a + b)
    }

    /// Returns the VIP groups, then the services with their servers, and the selected index.
    pub(crate) fn rows(&self) -> (Vec<TopRow<'_>>, usize) {
        let rows = rows::list(&self.status, &self.filter, self.order, &self.folds);
        let found =
            self.selected.as_ref().and_then(|id| rows.iter().position(|row| row.id() == *id));
        let cursor = found.unwrap_or(self.position.min(rows.len().saturating_sub(1)));
        (rows, cursor)
    }

    pub(crate) fn is_folded(&self, service: &ServiceStatus) -> bool {
        self.folds.hides(&service.name, &self.filter)
    }

    pub(crate) fn press(&mut self, key: KeyEvent) -> Option<KeyEffect> {
        if key.modifiers.intersects(KeyModifiers::CONTROL | KeyModifiers::ALT) {
            let is_interrupt =
                key.modifiers == KeyModifiers::CONTROL && key.code == KeyCode::Char('c');
            return is_interrupt.then_some(KeyEffect::Quit);
        }
        if self.notice != Some(Notice::Working) {
            self.notice = None;
        }
        // Any key that a mode does not use leads back to the table.
        match (std::mem::replace(&mut self.mode, Mode::Table), key.code) {
            (Mode::Table, code) => return self.press_in_table(code),
            (Mode::Confirm { action, .. }, KeyCode::Char('y' | 'Y')) => {
                self.notice = Some(Notice::Working);
                return Some(KeyEffect::Perform(action));
            }
            (Mode::Confirm { .. }, _) => {
                self.notice = Some(Notice::Done("cancelled: nothing was changed".to_owned()));
            }
            (Mode::Explain { scroll }, KeyCode::Down | KeyCode::Char('j')) => {
                self.mode = Mode::Explain { scroll: scroll.saturating_add(1) };
            }
            (Mode::Explain { scroll }, KeyCode::Up | KeyCode::Char('k')) => {
                self.mode = Mode::Explain { scroll: scroll.saturating_sub(1) };
            }
            (Mode::Filter, KeyCode::Char(letter)) => {
                self.mode = Mode::Filter;
                self.paste(&letter.to_string());
            }
            (Mode::Filter, KeyCode::Backspace) => {
                self.mode = Mode::Filter;
                self.filter.pop();
            }
            (Mode::Filter, KeyCode::Esc) => self.clear_filter(),
            (Mode::Filter | Mode::Help | Mode::Explain { .. }, _) => {}
        }
        None
    }

    /// Adds text to the filter, if that is being edited. Pasted text never acts as keys.
    pub(crate) fn paste(&mut self, text: &str) {
        if self.mode == Mode::Filter {
            let room = MAX_FILTER_CHARS.saturating_sub(self.filter.chars().count());
            self.filter.extend(text.trim().chars().take(room));
            let first = self.rows().0.iter().position(|row| row.matches(&self.filter));
            self.select(|_| first.unwrap_or_default());
        }
    }

    fn press_in_table(&mut self, code: KeyCode) -> Option<KeyEffect> {
        match code {
            KeyCode::Char('q') => return Some(KeyEffect::Quit),
            KeyCode::Up | KeyCode::Char('k') => self.step(-1),
            KeyCode::Down | KeyCode::Char('j') => self.step(1),
            KeyCode::PageUp => self.step(-PAGE),
            KeyCode::PageDown => self.step(PAGE),
            KeyCode::Home | KeyCode::Char('g') => self.select(|_| 0),
            KeyCode::End | KeyCode::Char('G') => self.select(|_| usize::MAX),
            KeyCode::Tab => {
                let (rows, cursor) = self.rows();
                let is_next = |(at, row): (usize, &TopRow<'_>)| {
                    at > cursor && matches!(row, TopRow::Service(_))
                };
                let next = rows.iter().enumerate().position(is_next);
                self.select(|_| next.unwrap_or_default());
            }
            KeyCode::Char(' ') => self.fold(|is_folded| !is_folded),
            KeyCode::Left => self.fold(|_| true),
            KeyCode::Right => self.fold(|_| false),
            KeyCode::Char('f') => self.fold_all(),
            KeyCode::Enter => self.mode = Mode::Explain { scroll: 0 },
            KeyCode::Char('/') => self.mode = Mode::Filter,
            KeyCode::Esc => self.clear_filter(),
            KeyCode::Char('o') => self.order = self.order.next(),
            KeyCode::Char('?' | 'h') | KeyCode::F(1) => self.mode = Mode::Help,
            KeyCode::Char('d') => self.ask(propose_drain),
            KeyCode::Char('e') => self.ask(propose_enable),
            KeyCode::Char('s') => self.ask(propose_switchover),
            _ => {}
        }
        None
    }

    /// Folds or unfolds the selected row's service.
    fn fold(&mut self, next: fn(bool) -> bool) {
        let (rows, cursor) = self.rows();
        if let Some(TopRow::Service(service) | TopRow::Server(service, _)) = rows.get(cursor) {
            let name = service.name.clone();
            let is_folded = next(self.is_folded(service));
            self.change_folds(|folds| folds.set(name, is_folded));
        }
    }

    /// Folds all services, or unfolds them if all are folded.
    fn fold_all(&mut self) {
        let is_any_open = self.status.services.iter().any(|service| !self.is_folded(service));
        self.change_folds(|folds| folds.set_all(is_any_open));
    }

    /// Keeps the selection. That of a server which gets hidden moves to its service.
    fn change_folds(&mut self, change: impl FnOnce(&mut Folds)) {
        if !self.filter.is_empty() {
            let text = "a filter shows all servers that it finds: clear it with Esc";
            self.notice = Some(Notice::Failed(text.to_owned()));
            return;
        }
        self.step(0);
        change(&mut self.folds);
        if let Some(RowId::Server(service, _)) = &self.selected
            && self.folds.hides(service, &self.filter)
        {
            self.selected = Some(RowId::Service(service.clone()));
        }
        self.step(0);
    }

    /// Keeps a server that the filter has found in view.
    fn clear_filter(&mut self) {
        if let Some(RowId::Server(service, _)) = &self.selected {
            self.folds.set(service.clone(), false);
        }
        self.filter.clear();
    }

    fn step(&mut self, rows: isize) {
        self.select(|cursor| cursor.saturating_add_signed(rows));
    }

    fn select(&mut self, next: impl FnOnce(usize) -> usize) {
        let (rows, cursor) = self.rows();
        let position = next(cursor).min(rows.len().saturating_sub(1));
        self.selected = rows.get(position).map(TopRow::id);
        self.position = position;
    }

    /// Asks to confirm an action on the selected row. Only one action runs at a time.
    fn ask(&mut self, propose: fn(&Status, TopRow<'_>) -> Proposal) {
        let (rows, cursor) = self.rows();
        let Some(row) = rows.get(cursor).filter(|_| self.notice.is_none()) else { return };
        match propose(&self.status, *row) {
            Ok((action, question)) => self.mode = Mode::Confirm { action, question },
            Err(reason) => self.notice = Some(Notice::Failed(reason.to_owned())),
        }
    }
}

/// An action with its question, or the reason why it does not apply to the row.
type Proposal = Result<(TopAction, String), &'static str>;

fn target(service: &ServiceStatus, server: &ServerStatus) -> ServerOfService {
    ServerOfService { service: service.name.clone(), server: server.name.clone() }
}

fn propose_drain(_: &Status, row: TopRow<'_>) -> Proposal {
    let TopRow::Server(service, server) = row else { return Err("select a server to drain") };
    let open = server.traffic.map_or_default(|traffic| format!(" ({})", count(traffic.open)));
    let takes_clients =
        |one: &ServerStatus| one.state == Rotation::In && lvs_api::describe::weight(one) > 0;
    let is_last = takes_clients(server)
        && service.servers.iter().filter(|one| takes_clients(one)).count() == 1;
    let question = format!(
        "Drain {}/{}? It gets no new connections, and its open ones{open} continue.{}",
        service.name,
        server.name,
        if is_last { " No other server shown for this service is in rotation." } else { "" }
    );
    Ok((TopAction::Drain(target(service, server)), question))
}

fn propose_enable(_: &Status, row: TopRow<'_>) -> Proposal {
    let TopRow::Server(service, server) = row else { return Err("select a server to enable") };
    let question = format!(
        "Enable {}/{}? It gets new connections once it is healthy.",
        service.name, server.name
    );
    Ok((TopAction::Enable(target(service, server)), question))
}

fn propose_switchover(status: &Status, row: TopRow<'_>) -> Proposal {
    let vip = match row {
        TopRow::Vip(vip) => Some(vip),
        TopRow::Service(service) | TopRow::Server(service, _) => {
            status.vips.iter().find(|vip| vip.name == service.vip)
        }
    };
    let Some(VipStatus { name, holder: Some(holder), .. }) = vip else {
        return Err("the VIP group has no single active director to move it from");
    };
    let question = format!(
        "Move VIP group {name} from {holder} to another director? All its services move with it."
    );
    Ok((TopAction::SwitchOver(name.clone()), question))
}

#[cfg(test)]
mod tests;

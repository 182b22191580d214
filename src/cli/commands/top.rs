//! `lvs-agent top`: polls the agent, reads the keys and redraws the screen.

use super::{events::LOOKBACK, palette, print_json, status::status_about, traffic_guard};
use crate::{
    CommandFailure, Exit,
    args::{GuardArgs, TopArgs},
    render, terminal,
    top::{KeyEffect, Notice, Top, TopAction},
};
use lvs_api::{
    Client, ClientError, MaintenanceRequest, ServerOfService, Status, SwitchoverRequest,
    UNCONFIRMED,
};
use lvs_base::clock::{BootClock, Clock, unix_ms};
use lvs_events::SeenEvents;
use lvs_model::{Event, MaintenanceChange};
use ratatui::{
    DefaultTerminal,
    crossterm::{
        ExecutableCommand,
        event::{self, DisableBracketedPaste, EnableBracketedPaste, Event as Input, KeyEventKind},
    },
};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
};
use std::{
    convert::Infallible,
    io::{self, IsTerminal, stdin, stdout},
    mem::ManuallyDrop,
    pin::pin,
    time::Duration,
};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::{Notify, mpsc},
    time::{Instant, sleep, timeout},
};

/// The age of the oldest events shown at the start.
const HISTORY: Duration = Duration::from_hours(24);
/// The minimum time between requests for events, which reach every member.
const EVENTS_INTERVAL: Duration = Duration::from_secs(2);
/// A large status is costly for the agent, so pause for at least this multiple of its duration.
const BACKOFF_FACTOR: u32 = 2;
/// Without news, the screen is redrawn this often to show its age.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);
/// A resize is a signal, which may not wake the input thread.
const RESIZE_POLL: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };
const QUEUE: usize = 64;

/// News for the screen.
enum ScreenUpdate {
    Input(io::Result<Input>),
    Status(Box<Result<Status, String>>),
    Events { new: Vec<Event>, caveat: Option<String> },
    Finished(Notice),
}

pub(super) async fn run(client: &Client, args: &TopArgs) -> Result<Exit, CommandFailure> {
    if args.json {
        return follow_json(client, args).await;
    }
    if !stdin().is_terminal() || !terminal::takes_escapes(&stdout()) {
        let line = "`top` needs a terminal that is not `dumb`: use `ssh -t`, `top --json` or \
                    `status --watch`";
        return Err(CommandFailure::new(Exit::Invalid, line));
    }
    // A wrong name or an absent agent is reported before the screen changes.
    let top = Top::new(status(client, args).await?, args.interval);
    let (sender, messages) = mpsc::channel(QUEUE);
    let (actions, pending) = mpsc::channel(1);
    let refresh = Notify::new();
    let failed = |error: io::Error| {
        CommandFailure::new(Exit::Failed, format!("cannot use the terminal: {error}"))
    };
    let stopped = stop_signal().map_err(failed)?;
    let mut screen = RawTerminal::enter().map_err(failed)?;
    read_input(sender.clone());
    // The first branch to finish ends the command. The agent completes an action that it has begun.
    tokio::select! {
        result = show(&mut screen.0, top, messages, actions) => result.map_err(failed)?,
        () = stopped => {}
        // SIGHUP may be ignored.
        () = terminal::stdout_closed() => {}
        never = poll_status(client, args, &sender, &refresh) => match never {},
        never = poll_events(client, args, &sender) => match never {},
        () = perform_all(client, pending, &sender, &refresh) => {}
    }
    Ok(Exit::Ok)
}

/// The terminal in raw mode, on its alternate screen. Dropping it restores the terminal.
///
/// ratatui's own destructor panics if the terminal has gone, so it never runs.
struct RawTerminal(ManuallyDrop<DefaultTerminal>);

impl RawTerminal {
    fn enter() -> io::Result<Self> {
        let screen = ratatui::try_init().inspect_err(|_| drop(ratatui::try_restore()))?;
        let screen = Self(ManuallyDrop::new(screen));
        stdout().execute(EnableBracketedPaste)?;
        Ok(screen)
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        // These fail only if the terminal has gone.
        let _ = stdout().execute(DisableBracketedPaste);
        let _ = ratatui::try_restore();
        let _ = self.0.show_cursor();
    }
}

/// Catches the signals that would otherwise leave the terminal in raw mode. A hangup may end the
/// process, since the terminal has gone.
fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        // Both branches are cancel-safe.
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// Reads the terminal on a thread that ends with the process. The runtime would wait for a blocking
/// task of its own.
fn read_input(sender: mpsc::Sender<ScreenUpdate>) {
    std::thread::spawn(move || {
        while let Some(input) = next_input().transpose() {
            if sender.blocking_send(ScreenUpdate::Input(input)).is_err() {
                break;
            }
        }
    });
}

/// Waits for an event. Returns `None` once the terminal has gone, on which crossterm would spin.
fn next_input() -> io::Result<Option<Input>> {
    let stdin = stdin();
    let mut wait = Timespec::default();
    loop {
        let mut terminal = [PollFd::new(&stdin, PollFlags::IN)];
        match poll(&mut terminal, Some(&wait)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        if terminal[0].revents().intersects(PollFlags::HUP | PollFlags::ERR) {
            return Ok(None);
        }
        // A zero timeout could miss events that are ready.
        if event::poll(Duration::from_millis(1))? {
            return event::read().map(Some);
        }
        wait = RESIZE_POLL;
    }
}

async fn show(
    screen: &mut DefaultTerminal,
    mut top: Top,
    mut messages: mpsc::Receiver<ScreenUpdate>,
    actions: mpsc::Sender<TopAction>,
) -> io::Result<()> {
    let started = Instant::now();
    let palette = palette();
    let shows_unicode = terminal::shows_unicode();
    loop {
        if messages.is_empty() {
            screen.draw(|frame| {
                render::top(frame, &top, started.elapsed(), palette);
                if !shows_unicode {
                    render::to_ascii(frame.buffer_mut());
                }
            })?;
        }
        let Ok(Some(message)) = timeout(REDRAW_INTERVAL, messages.recv()).await else { continue };
        match message {
            ScreenUpdate::Input(input) => match input? {
                Input::Key(key) if key.kind == KeyEventKind::Press => match top.press(key) {
                    Some(KeyEffect::Quit) => return Ok(()),
                    Some(KeyEffect::Perform(action)) => {
                        actions.send(action).await.map_err(io::Error::other)?
                    }
                    None => {}
                },
                Input::Paste(text) => top.paste(&text),
                // A new size only needs the redraw.
                _ => {}
            },
            ScreenUpdate::Status(status) => top.update(*status, started.elapsed()),
            ScreenUpdate::Events { new, caveat } => {
                top.add_events(new);
                top.events_caveat = caveat;
            }
            ScreenUpdate::Finished(notice) => top.notice = Some(notice),
        }
    }
}

async fn status(client: &Client, args: &TopArgs) -> Result<Status, CommandFailure> {
    match &args.name {
        Some(name) => status_about(client, name).await,
        None => Ok(client.status().await?),
    }
}

/// Queues a message. The receiver lasts as long as any sender is polled.
async fn send(sender: &mpsc::Sender<ScreenUpdate>, message: ScreenUpdate) {
    drop(sender.send(message).await);
}

async fn poll_status(
    client: &Client,
    args: &TopArgs,
    sender: &mpsc::Sender<ScreenUpdate>,
    refresh: &Notify,
) -> Infallible {
    let mut pause = args.interval;
    loop {
        // Either the pause ends, or an action has changed the status.
        let _ = timeout(pause, refresh.notified()).await;
        let started = Instant::now();
        let status = status(client, args).await.map_err(|failure| failure.lines.join("; "));
        let backoff =
            if status.is_ok() { started.elapsed() * BACKOFF_FACTOR } else { Duration::ZERO };
        pause = args.interval.max(backoff);
        send(sender, ScreenUpdate::Status(Box::new(status))).await;
    }
}

async fn poll_events(
    client: &Client,
    args: &TopArgs,
    sender: &mpsc::Sender<ScreenUpdate>,
) -> Infallible {
    let mut feed = EventFeed::new();
    loop {
        let (new, caveat) = feed.next(client).await;
        send(sender, ScreenUpdate::Events { new, caveat }).await;
        sleep(args.interval.max(EVENTS_INTERVAL)).await;
    }
}

/// Fetches each event once.
struct EventFeed {
    seen: SeenEvents,
    since: Duration,
}

impl EventFeed {
    fn new() -> Self {
        Self { seen: SeenEvents::default(), since: BootClock.unix_now().saturating_sub(HISTORY) }
    }

    /// Returns the new events, and the reason why some may be missing.
    async fn next(&mut self, client: &Client) -> (Vec<Event>, Option<String>) {
        let asked_at = BootClock.unix_now();
        match client.events(unix_ms(self.since)).await {
            Ok(history) => {
                self.since = asked_at.saturating_sub(LOOKBACK);
                let missing: Vec<&str> =
                    history.unheard.iter().map(|one| one.node.as_str()).collect();
                let caveat =
                    (!missing.is_empty()).then(|| format!("none from {}", missing.join(", ")));
                (self.seen.filter_new(&history.events), caveat)
            }
            Err(error) => (Vec::new(), Some(error.to_string())),
        }
    }
}

async fn perform_all(
    client: &Client,
    mut actions: mpsc::Receiver<TopAction>,
    sender: &mpsc::Sender<ScreenUpdate>,
    refresh: &Notify,
) {
    while let Some(action) = actions.recv().await {
        let notice = match perform(client, action).await {
            Ok(text) => Notice::Done(text),
            Err(failure) => Notice::Failed(failure.lines.join("; ")),
        };
        send(sender, ScreenUpdate::Finished(notice)).await;
        refresh.notify_one();
    }
}

/// Makes the change, and describes its result.
async fn perform(client: &Client, action: TopAction) -> Result<String, CommandFailure> {
    let (ServerOfService { service, server }, change, done) = match action {
        TopAction::Drain(server) => (server, MaintenanceChange::Drain, "drained"),
        TopAction::Enable(server) => (server, MaintenanceChange::Enable, "enabled"),
        TopAction::SwitchOver(group) => {
            let request = SwitchoverRequest { group: Some(group), ..SwitchoverRequest::default() };
            return Ok(render::moves(&client.switch_over(&request, 1).await?.moves));
        }
    };
    let name = format!("{service}/{server}");
    let server = name.parse().map_err(|why: String| CommandFailure::new(Exit::Invalid, why))?;
    let request = MaintenanceRequest {
        server: Some(server),
        servers: Vec::new(),
        nodes: Vec::new(),
        service: None,
        change,
        reason: None,
        stale: false,
    };
    let response =
        match traffic_guard::guarded(client, GuardArgs::default()).maintain(&request).await {
            Err(ClientError::Refused { code: UNCONFIRMED, body }) => {
                let line = format!("refused: {}; use the command with --yes to go on", body.error);
                return Err(CommandFailure::new(Exit::Refused, line));
            }
            result => result?,
        };
    let result = if change == MaintenanceChange::Enable && !response.drained_by_node.is_empty() {
        format!("{name} stays drained while its node is in maintenance")
    } else {
        format!("{name} {} {done}", if response.changed { "is" } else { "was already" })
    };
    let warnings = response.warnings.iter().map(|warning| format!("; warning: {warning}"));
    Ok([result].into_iter().chain(warnings).collect())
}

/// Prints the status and the new events until the reader goes away.
async fn follow_json(client: &Client, args: &TopArgs) -> Result<Exit, CommandFailure> {
    let mut feed = EventFeed::new();
    let mut reader_is_gone = pin!(terminal::stdout_closed());
    loop {
        let (status, (events, caveat)) = tokio::join!(status(client, args), feed.next(client));
        print_json(
            &serde_json::json!({ "status": status?, "events": events, "events_incomplete": caveat }),
        )?;
        if timeout(args.interval, &mut reader_is_gone).await.is_ok() {
            return Ok(Exit::Ok);
        }
    }
}

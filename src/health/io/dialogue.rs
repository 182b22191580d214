//! Speaks with a server step by step, by TCP, TLS or UDP.

use super::{
    deadline::{ProbeFault, passed},
    tls,
    way::{ProbeWay, unable},
};
use crate::{
    health::recipes::{
        Older,
        conversation::{Conversation, Reaction},
    },
    model::check::{
        pattern::{BytePattern, compile},
        steps::{Step, Transport},
        tls::TlsCheck,
    },
    verdict::{Cause, Reason},
};
use regex::bytes::Regex;
use std::io::ErrorKind;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::UdpSocket,
    time::{Instant, timeout_at},
};

/// Most bytes that are kept while a step waits for its answer. Each that arrives has the expression tried again, so that the square of it is what a
/// server can make an observer do by sending byte after byte.
const MAX_ANSWER_BYTES: usize = 16 << 10;
/// Most characters that are shown of an answer.
const MAX_SHOWN_CHARS: usize = 80;

/// What a dialogue goes over.
trait Wire: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Wire for T {}

enum Line {
    Stream(Box<dyn Wire>),
    Datagrams(UdpSocket),
}

/// TLS of a dialogue, and when it begins.
#[derive(Clone, Copy, Debug)]
pub(super) struct DialogueTls<'a> {
    pub(super) settings: &'a TlsCheck,
    pub(super) at_once: bool,
}

struct Dialogue<'a> {
    way: ProbeWay<'a>,
    tls: Option<DialogueTls<'a>>,
    line: Line,
    /// What has arrived since the last match.
    received: Vec<u8>,
    /// What is to be said of the server's certificate.
    note: Option<Cause>,
    author: Author,
}

/// Who wrote the steps. What is expected is shown to people who wrote it; in recipes it is hard to read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Author {
    ClusterFile,
    Recipe,
}

/// Takes all steps, or those of `older` from where the server refuses one as it says there. Passes with a text, and what is to be said of the server's
/// certificate.
pub(super) async fn probe(
    way: ProbeWay<'_>,
    author: Author,
    transport: Transport,
    tls: Option<DialogueTls<'_>>,
    steps: &[Step],
    mut older: Option<&Older>,
) -> Result<Reason, ProbeFault> {
    let mut dialogue = Dialogue::begin(way, author, transport, tls).await?;
    let mut rest = steps.iter();
    while let Some(step) = rest.next() {
        match step {
            Step::Send(bytes) => dialogue.send(bytes).await?,
            Step::Expect { pattern, unless } => {
                if let Err(fault) = dialogue.expect(pattern, unless.as_deref()).await {
                    let older = older.take().filter(|older| dialogue.has_heard(older.refusal)).ok_or(fault)?;
                    dialogue.received.clear();
                    rest = older.steps.iter();
                }
            }
            Step::ExpectBytes(pattern) => dialogue.expect_bytes(pattern).await?,
            Step::StartTls => dialogue = dialogue.start_tls().await?,
        }
    }
    let expects = steps.iter().any(|step| matches!(step, Step::Expect { .. } | Step::ExpectBytes(_)));
    let what = match (&dialogue.line, expects) {
        (_, true) => "answered as expected",
        (Line::Stream(_), false) => "connected",
        (Line::Datagrams(_), false) => dialogue.not_refused().await?,
    };
    Ok(passed(what, dialogue.note))
}

/// Speaks with a server as `conversation` says. Passes as [`probe`] does.
pub(super) async fn converse(
    way: ProbeWay<'_>,
    transport: Transport,
    tls: Option<DialogueTls<'_>>,
    mut conversation: Box<dyn Conversation + '_>,
) -> Result<Reason, ProbeFault> {
    let mut dialogue = Dialogue::begin(way, Author::Recipe, transport, tls).await?;
    let mut reaction = conversation.begin();
    loop {
        match reaction {
            Reaction::Listen => {}
            Reaction::Say(bytes) => dialogue.send(&bytes).await?,
            Reaction::StartTls(request) => {
                dialogue.send(&request).await?;
                dialogue = dialogue.start_tls().await?;
                reaction = conversation.begin();
                continue;
            }
            Reaction::Pass(last) => {
                if !last.is_empty() {
                    dialogue.send(&last).await?;
                }
                return Ok(passed("answered as expected", dialogue.note));
            }
            Reaction::Refused(answer) => return Err(ProbeFault::failed(format!("the answer is {}", shown(&answer)))),
            Reaction::Failed(why) => return Err(ProbeFault::failed(why)),
            Reaction::Unable(why) => return Err(unable(why.to_owned())),
        }
        let length = loop {
            match conversation.length(&dialogue.received) {
                Some(length) => break length,
                None => dialogue.receive("").await?,
            }
        };
        let message: Vec<u8> = dialogue.received.drain(..length).collect();
        reaction = conversation.hear(&message);
    }
}

impl<'a> Dialogue<'a> {
    async fn begin(
        way: ProbeWay<'a>,
        author: Author,
        transport: Transport,
        tls: Option<DialogueTls<'a>>,
    ) -> Result<Self, ProbeFault> {
        let line = match transport {
            Transport::Tcp => Line::Stream(Box::new(way.connect().await?)),
            Transport::Udp => Line::Datagrams(way.datagrams().await?),
        };
        let dialogue = Self { way, tls, line, received: Vec::new(), note: None, author };
        if tls.is_some_and(|tls| tls.at_once) { dialogue.start_tls().await } else { Ok(dialogue) }
    }

    async fn start_tls(mut self) -> Result<Self, ProbeFault> {
        let (Line::Stream(stream), Some(tls)) = (self.line, self.tls) else {
            return Err(ProbeFault::failed("this check has no TLS"));
        };
        let (stream, note) = tls::start(stream, tls.settings, None, &self.way).await?;
        // What came in the clear is no part of what is said by TLS.
        self.received.clear();
        Ok(Self { line: Line::Stream(Box::new(stream)), note, ..self })
    }

    async fn send(&mut self, bytes: &[u8]) -> Result<(), ProbeFault> {
        let line = &mut self.line;
        let sending = async {
            let sent = match line {
                Line::Stream(stream) => async { stream.write_all(bytes).await.and(stream.flush().await) }.await,
                Line::Datagrams(socket) => socket.send(bytes).await.map(drop),
            };
            sent.map_err(|error| ProbeFault::of_system(&error))
        };
        self.way.deadline.with("sending", sending).await
    }

    async fn expect(&mut self, pattern: &str, unless: Option<&str>) -> Result<(), ProbeFault> {
        let compiled = |pattern: &str| -> Result<Regex, ProbeFault> { compile(pattern).map_err(ProbeFault::failed) };
        let (wanted, unless) = (compiled(pattern)?, unless.map(compiled).transpose()?);
        loop {
            if unless.as_ref().is_some_and(|unless| unless.is_match(&self.received)) {
                return Err(ProbeFault::failed(format!("the answer is {}", shown(&self.received))));
            }
            if let Some(end) = wanted.find(&self.received).map(|found| found.end()) {
                self.received.drain(..end);
                return Ok(());
            }
            self.receive(pattern).await?;
        }
    }

    fn has_heard(&self, pattern: &str) -> bool {
        compile(pattern).is_ok_and(|pattern| pattern.is_match(&self.received))
    }

    async fn expect_bytes(&mut self, pattern: &BytePattern) -> Result<(), ProbeFault> {
        loop {
            match pattern.begins(&self.received) {
                Some(true) => {
                    self.received.drain(..pattern.len());
                    return Ok(());
                }
                Some(false) => return Err(ProbeFault::failed(format!("the answer is {}, not {pattern}", hex(&self.received)))),
                None => self.receive(&pattern.to_string()).await?,
            }
        }
    }

    /// Waits for more. `wanted` is what the server shall say.
    async fn receive(&mut self, wanted: &str) -> Result<(), ProbeFault> {
        let wanted = match self.author {
            Author::ClusterFile => format!(" while waiting for {wanted:?}"),
            Author::Recipe => String::new(),
        };
        if self.received.len() >= MAX_ANSWER_BYTES {
            return Err(ProbeFault::failed(format!("{MAX_ANSWER_BYTES} bytes of answer{wanted}")));
        }
        let mut bytes = [0; 4096];
        let reading = async {
            match &mut self.line {
                Line::Stream(stream) => stream.read(&mut bytes).await,
                Line::Datagrams(socket) => socket.recv(&mut bytes).await,
            }
        };
        let read = match timeout_at(self.way.deadline.until, reading).await {
            // What has arrived is read after the deadline, too: without a look at the time a server that never stops talking would be heard out.
            Ok(read) if Instant::now() < self.way.deadline.until => read,
            Ok(_) | Err(_) => {
                let so_far = shown(&self.received);
                return Err(self.way.deadline.timeout(format!("{wanted}; the answer so far is {so_far}")));
            }
        };
        // Many servers close a TLS connection without saying so by TLS.
        let read = read.or_else(|error| if error.kind() == ErrorKind::UnexpectedEof { Ok(0) } else { Err(error) });
        match (read, &self.line) {
            (Ok(0), Line::Stream(_)) => {
                Err(ProbeFault::failed(format!("connection closed{wanted}; the answer is {}", shown(&self.received))))
            }
            (Ok(count), _) => {
                self.received.extend_from_slice(&bytes[..count]);
                Ok(())
            }
            (Err(error), _) => Err(refused(&error, &self.line)),
        }
    }

    /// A server that need not answer is up as long as its machine does not say that nobody listens (ICMP port unreachable).
    async fn not_refused(&mut self) -> Result<&'static str, ProbeFault> {
        let Line::Datagrams(socket) = &self.line else { return Ok("connected") };
        match timeout_at(self.way.deadline.until, socket.recv(&mut [0; 1])).await {
            Err(_) => Ok("not refused"),
            Ok(Ok(_)) => Ok("answered"),
            Ok(Err(error)) => Err(refused(&error, &self.line)),
        }
    }
}

fn refused(error: &std::io::Error, line: &Line) -> ProbeFault {
    match line {
        Line::Datagrams(_) => ProbeFault::of_datagrams(error),
        Line::Stream(_) => ProbeFault::of_system(error),
    }
}

/// The first line of an answer, for people. Of a protocol in bytes, the texts that are in it, or else the bytes.
fn shown(answer: &[u8]) -> String {
    if answer.is_empty() {
        return "empty".to_owned();
    }
    let text = String::from_utf8_lossy(answer);
    let line = text.trim().lines().next().unwrap_or_default();
    if !line.chars().any(|c| c.is_control() || c == char::REPLACEMENT_CHARACTER) {
        return format!("{:?}", line.chars().take(MAX_SHOWN_CHARS).collect::<String>());
    }
    let words = text.split(|c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER).filter(|word| word.len() > 3);
    let words: String = words.collect::<Vec<_>>().join(" ").chars().take(MAX_SHOWN_CHARS).collect();
    if words.is_empty() { hex(answer) } else { format!("{words:?}") }
}

fn hex(answer: &[u8]) -> String {
    let bytes: Vec<String> = answer.iter().take(16).map(|byte| format!("{byte:02x}")).collect();
    if bytes.is_empty() { "empty".to_owned() } else { bytes.join(" ") }
}

#[cfg(test)]
mod tests;

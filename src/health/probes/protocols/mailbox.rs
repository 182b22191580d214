//! POP3 (RFC 1939, RFC 2595) and IMAP (RFC 9051).

use super::conversation::{
    Action, Conversation, ProbeLogin, begins, command, last_line, through_line,
};
use lvs_model::check::protocol::{AppProtocol, ProtocolCheck};
use std::collections::VecDeque;

pub(super) struct MailboxConversation<'a> {
    is_imap: bool,
    login: Option<ProbeLogin<'a>>,
    needs_tls: bool,
    awaited: Awaited,
    /// The lines of the login that are still to be sent, each after a positive response.
    login_lines: VecDeque<Vec<u8>>,
}

/// The command whose response comes next.
///
/// ```text
/// Greeting ──▶ [StartTls] ──▶ [Login] ──▶ Logout
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Awaited {
    Greeting,
    StartTls,
    Login,
    Logout,
}

impl Awaited {
    /// The start of IMAP's response.
    const fn tag(self) -> &'static str {
        match self {
            Self::Greeting => "* ",
            Self::StartTls => "a1 ",
            Self::Login => "a2 ",
            Self::Logout => "a3 ",
        }
    }
}

impl<'a> MailboxConversation<'a> {
    pub(super) fn new(check: &ProtocolCheck, login: Option<ProbeLogin<'a>>) -> Self {
        let is_imap = check.protocol == AppProtocol::Imap;
        Self {
            is_imap,
            login,
            needs_tls: check.starttls,
            awaited: Awaited::Greeting,
            login_lines: VecDeque::new(),
        }
    }

    /// Sends the next pending step: STARTTLS, login or logout.
    fn proceed(&mut self) -> Action {
        if let Some((user, password)) = self.login.take() {
            let pop3 =
                || [[b"USER ", user.as_bytes()].concat(), [b"PASS ", password].concat()].into();
            self.login_lines =
                if self.is_imap { imap_login([user.as_bytes(), password]) } else { pop3() };
        }
        if self.needs_tls {
            self.awaited = Awaited::StartTls;
            return command(&[if self.is_imap { b"a1 STARTTLS" } else { b"STLS" }]);
        }
        if let Some(line) = self.login_lines.pop_front() {
            self.awaited = Awaited::Login;
            return command(&[&line]);
        }
        self.awaited = Awaited::Logout;
        command(&[if self.is_imap { b"a3 LOGOUT" } else { b"QUIT" }])
    }

    /// Returns true if the line ends a response. Other lines are untagged IMAP data.
    fn is_last(&self, line: &[u8]) -> bool {
        if !self.is_imap {
            return begins(line, "+OK") || begins(line, "-ERR");
        }
        let gives_up = begins(line, "* BYE") && self.awaited != Awaited::Logout;
        begins(line, self.awaited.tag()) || begins(line, "+") || gives_up
    }

    fn is_positive(&self, line: &[u8]) -> bool {
        match (self.is_imap, self.login_lines.is_empty() || self.awaited != Awaited::Login) {
            (false, _) => begins(line, "+OK"),
            (true, true) => begins(line, &format!("{}OK", self.awaited.tag())),
            (true, false) => begins(line, "+"),
        }
    }
}

impl Conversation for MailboxConversation<'_> {
    fn begin(&mut self) -> Action {
        if self.awaited == Awaited::Greeting { Action::Receive } else { self.proceed() }
    }

    fn message_length(&self, received: &[u8]) -> Option<usize> {
        through_line(received, |line| self.is_last(line))
    }

    fn on_message(&mut self, message: &[u8]) -> Action {
        let line = last_line(message);
        match self.awaited {
            // LOGIN is an error in the authenticated state.
            Awaited::Greeting if begins(line, "* PREAUTH") => {
                self.login = None;
                self.proceed()
            }
            // Clients ignore this response.
            Awaited::Logout => Action::Pass(Vec::new()),
            _ if !self.is_positive(line) => Action::Refused(line.to_vec()),
            Awaited::StartTls => {
                self.needs_tls = false;
                Action::StartTls(Vec::new())
            }
            Awaited::Greeting | Awaited::Login => self.proceed(),
        }
    }

    fn is_closing(&self) -> bool {
        self.awaited == Awaited::Logout
    }
}

/// Quoted strings are ASCII in IMAP4rev1. Other text is a literal, which begins a new line.
fn imap_login(words: [&[u8]; 2]) -> VecDeque<Vec<u8>> {
    let mut lines = VecDeque::new();
    let mut line = b"a2 LOGIN".to_vec();
    for word in words {
        if word.is_ascii() {
            let escaped = word.iter().flat_map(|byte| {
                matches!(byte, b'"' | b'\\').then_some(b'\\').into_iter().chain([*byte])
            });
            line.extend(b" \"".iter().copied().chain(escaped).chain(*b"\""));
        } else {
            line.extend(format!(" {{{}}}", word.len()).bytes());
            lines.push_back(std::mem::replace(&mut line, word.to_vec()));
        }
    }
    lines.push_back(line);
    lines
}

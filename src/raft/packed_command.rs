//! A command as the log holds it: packed once, by who proposes it, and unpacked where it is applied. What lies between, openraft above all, carries bytes
//! that cost nothing to copy, however many servers a rule set has.

use crate::{
    base::shared::Shared,
    link::{codec::CodecError, packed},
    model::Level,
    rules::{Command, Origin},
};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::fmt;

/// Longest command, compressed: a rule set of as many services and servers as there may be.
pub const MAX_CHANGE_BYTES: usize = 16 << 20;

/// A [`Command`], encoded and compressed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackedCommand {
    bytes: Shared<ByteBuf>,
    /// Where and when it was given; the leader says so when it takes it.
    origin: Option<Origin>,
}

impl PackedCommand {
    /// Packs a command at level 1.
    ///
    /// # Errors
    /// It is longer than [`MAX_CHANGE_BYTES`].
    pub fn of(command: &Command) -> Result<Self, CodecError> {
        Self::at(command, Level::FIRST)
    }

    /// Packs a command for a cluster of `level`.
    ///
    /// # Errors
    /// It is too long, or uses a key of a higher level.
    pub fn at(command: &Command, level: Level) -> Result<Self, CodecError> {
        let bytes = packed::pack_at(command, command.level_in(level), MAX_CHANGE_BYTES)?;
        Ok(Self { bytes: ByteBuf::from(bytes).into(), origin: None })
    }

    /// The level that a build needs to read it.
    pub fn level(&self) -> Level {
        packed::level_of(&self.bytes)
    }

    /// The same, with where and when it was given.
    pub fn given(self, origin: Origin) -> Self {
        Self { origin: Some(origin), ..self }
    }

    /// Where and when it was given; `None` before a leader has taken it.
    pub fn origin(&self) -> Option<&Origin> {
        self.origin.as_ref()
    }

    /// The command.
    ///
    /// # Errors
    /// The bytes are none that this version knows.
    pub fn command(&self) -> Result<Command, CodecError> {
        packed::unpack(&self.bytes, MAX_CHANGE_BYTES)
    }

    /// Its length.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// It may hold a key, so that only its length is told.
impl fmt::Display for PackedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.bytes())
    }
}

impl fmt::Debug for PackedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::Service,
        rules::fixture::{name, server, web},
    };

    /// A part of the largest rule set, since a build without optimisation takes long for all of it.
    #[test]
    fn a_large_rule_set_is_short_in_the_log_and_comes_back() {
        const PART: usize = 32;
        let mut rules = web();
        let like = Service::clone(&rules.services[&name("http")]);
        for n in 0..65536 / PART {
            let servers = (1..=4).map(|n| (server(n).name, server(n))).collect();
            let service = Service { name: name(&format!("s{n}")), servers, ..like.clone() };
            rules.services.insert(service.name.clone(), service.into());
        }
        let command = Command::Apply { base_revision: None, rules: rules.into() };
        let packed = PackedCommand::of(&command).unwrap();
        assert!(packed.bytes() < MAX_CHANGE_BYTES / PART / 4, "{} bytes", packed.bytes());
        assert_eq!(packed.command().unwrap(), command);
    }
}

//! Reads kernel tables of any size in constant memory and limited time. See
//! docs/internals/kernel-tables.md.

use super::exchange::{Exchange, is_end};
use crate::{
    Completeness, Sample,
    io::cpu_deadline::{CpuDeadline, TIME_LIMIT, too_large},
    netlink::frame::{Frame, frames},
};
use netlink_packet_core::{NLM_F_DUMP, NLM_F_DUMP_INTR};
use std::{collections::BTreeSet, io, ops::ControlFlow, time::Duration};

/// Passes over a table that keeps changing.
const MAX_PASSES: usize = 5;

/// The bytes by which an entry is recognised in another pass.
pub type EntryIdentity = fn(&[u8]) -> Option<&[u8]>;

/// A request for a table. Reading it blocks the thread.
pub struct Dump {
    protocol: i32,
    kind: u16,
    request: Vec<u8>,
    time_limit: Duration,
    identity: EntryIdentity,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    Whole,
    /// The table changed, so an entry at the border of two datagrams may have been skipped.
    Interrupted,
    CutShort,
}

impl Dump {
    pub fn new(protocol: i32, kind: u16, request: Vec<u8>) -> Self {
        Self { protocol, kind, request, time_limit: TIME_LIMIT, identity: |entry| Some(entry) }
    }

    /// Sets the CPU time for one pass.
    pub fn within(self, time_limit: Duration) -> Self {
        Self { time_limit, ..self }
    }

    pub fn identified_by(self, identity: EntryIdentity) -> Self {
        Self { identity, ..self }
    }

    /// Returns all entries that `select` accepts, or fails.
    pub fn collect<T>(&self, select: impl FnMut(&Frame<'_>) -> Option<T>) -> io::Result<Vec<T>> {
        merge_passes(self.identity, select, |visit| {
            self.pass(|frame| {
                visit(frame);
                Ok(ControlFlow::Continue(()))
            })
        })
    }

    /// Returns the first `limit` entries that `select` accepts.
    pub fn sample<T>(
        &self,
        limit: usize,
        mut select: impl FnMut(&Frame<'_>) -> Option<T>,
    ) -> io::Result<Sample<T>> {
        let mut entries = Vec::new();
        let completeness = self.scan(|frame| {
            if entries.len() >= limit {
                return Ok(ControlFlow::Break(()));
            }
            entries.extend(select(frame));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(Sample { entries, completeness })
    }

    /// Visits the entries in one pass, and keeps none.
    pub fn scan(
        &self,
        visit: impl FnMut(&Frame<'_>) -> io::Result<ControlFlow<()>>,
    ) -> io::Result<Completeness> {
        Ok(match self.pass(visit)? {
            Pass::Whole => Completeness::Complete,
            Pass::Interrupted | Pass::CutShort => Completeness::Partial,
        })
    }

    fn pass(
        &self,
        mut visit: impl FnMut(&Frame<'_>) -> io::Result<ControlFlow<()>>,
    ) -> io::Result<Pass> {
        let deadline = CpuDeadline::after(self.time_limit);
        let exchange = Exchange::open(self.protocol)?;
        exchange.send(self.kind, NLM_F_DUMP, &self.request)?;
        let mut pass = Pass::Whole;
        while !deadline.has_passed() {
            for frame in frames(&exchange.receive()?) {
                let frame = frame.map_err(io::Error::other)?;
                if frame.flags & NLM_F_DUMP_INTR != 0 {
                    pass = Pass::Interrupted;
                }
                if is_end(&frame)? {
                    return Ok(pass);
                }
                if visit(&frame)?.is_break() {
                    return Ok(Pass::CutShort);
                }
            }
        }
        Ok(Pass::CutShort)
    }
}

/// Repeats interrupted passes, and adds what the earlier ones skipped. A machine with busy
/// containers may never allow a whole pass, and the agent must work there too.
fn merge_passes<T>(
    identity: EntryIdentity,
    mut select: impl FnMut(&Frame<'_>) -> Option<T>,
    mut pass: impl FnMut(&mut dyn FnMut(&Frame<'_>)) -> io::Result<Pass>,
) -> io::Result<Vec<T>> {
    let mut merged = Vec::new();
    let mut known = BTreeSet::new();
    for _ in 0..MAX_PASSES {
        let mut found = Vec::new();
        let ended = pass(&mut |frame| {
            if let Some(entry) = select(frame) {
                found.push((identity(frame.payload).map(<[u8]>::to_vec), entry));
            }
        })?;
        match ended {
            Pass::Whole => return Ok(found.into_iter().map(|(_, entry)| entry).collect()),
            Pass::CutShort => return Err(too_large()),
            Pass::Interrupted => {
                for (key, entry) in found {
                    merged.extend(known.insert(key).then_some(entry));
                }
            }
        }
    }
    Ok(merged)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netlink::frame::NLMSG_DONE;
    use libc::NETLINK_ROUTE;

    #[test]
    fn limit_or_deadline_is_never_silent() {
        let links = Dump::new(NETLINK_ROUTE, libc::RTM_GETLINK, vec![0; 16]);
        assert!(!links.collect(|_| Some(())).unwrap().is_empty());
        assert_eq!(links.sample(0, |_| Some(())).unwrap().completeness, Completeness::Partial);
        let late = links.within(Duration::ZERO);
        assert_eq!(late.sample(99, |_| Some(())).unwrap().completeness, Completeness::Partial);
        assert_eq!(late.collect(|_| Some(())).unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[test]
    fn error_at_the_end_of_a_dump_fails_it() {
        let payload = &(-libc::ENOMEM).to_ne_bytes();
        assert!(is_end(&Frame { kind: NLMSG_DONE, flags: 0, sequence: 0, payload }).is_err());
    }

    #[test]
    fn interrupted_passes_complete_each_other() {
        for (later, expected) in [(Pass::Whole, vec![2, 3]), (Pass::Interrupted, vec![1, 3, 2])] {
            let mut first = Some(([1, 3], Pass::Interrupted));
            let merged = merge_passes(
                |entry| Some(entry),
                |frame| Some(frame.payload[0]),
                |visit| {
                    let (entries, ended) = first.take().unwrap_or(([2, 3], later));
                    for entry in entries {
                        visit(&Frame { kind: 0, flags: 0, sequence: 0, payload: &[entry] });
                    }
                    Ok(ended)
                },
            );
            assert_eq!(merged.unwrap(), expected);
        }
    }
}

//! The transactions that create, change, renew and remove the fence.

use super::{
    rules::{self, CONTROL, FENCE, RENEW},
    tables::{ARMED, CLOSED, FenceTable, GUARDED, RENEWED, tables},
};
use crate::{
    fence::{
        ElementChange, Elements, Families, FenceChange, FenceLayout, FenceTimeouts, Stops, TICK,
    },
    netlink::frame::Attributes,
    nftables::{
        batch::{Batch, find, in_table},
        compile::millis,
        encode::{Encoder, element, element_list},
        uapi::{DELETE_ELEMENTS, NEW_ELEMENTS, nfta},
    },
};
use lvs_base::clock::BootInstant;
use std::time::Duration;

/// The end of the lease, as seen at `now`.
#[derive(Clone, Copy, Debug)]
pub struct Lease {
    pub until: BootInstant,
    pub now: BootInstant,
}

/// Builds the batch for a change. Afterwards renewal packets must carry `secret`.
///
/// New tables stop claims until their first renewal, but let packets pass under `lease`: rebuilding
/// the fence must not drop a client's packet.
pub fn change(
    change: &FenceChange,
    contents: &ElementChange,
    layout: FenceLayout,
    secret: u64,
    lease: Lease,
    first: u32,
) -> Batch {
    let mut batch = Batch::begin(first);
    let has_vips = !contents.after.guarded.is_empty();
    for &table in tables(layout.families) {
        let sets = rules::sets(table);
        let mut writer =
            TableWriter { encoder: Encoder { batch: &mut batch, table: &sets }, table };
        match change {
            FenceChange::Replace(elements) => {
                writer.replace_table(layout.timeouts);
                writer.elements(NEW_ELEMENTS, elements);
                writer.first_timers(layout.timeouts, lease);
            }
            FenceChange::Edit { remove, add, new_timeouts } => {
                writer.elements(DELETE_ELEMENTS, remove);
                writer.elements(NEW_ELEMENTS, add);
                if *new_timeouts {
                    writer.encoder.flush_chain(RENEW);
                    writer.encoder.rules(&rules::renew(table, layout.timeouts));
                    writer.stop_timers();
                    writer.first_timers(layout.timeouts, lease);
                }
            }
        }
        writer.fence_chain(contents);
        if has_vips {
            let control = rules::control(table, layout.renewal_hook, secret);
            match change {
                FenceChange::Replace(_) => writer.encoder.declare_chain(&control),
                FenceChange::Edit { .. } => writer.encoder.flush_chain(CONTROL),
            }
            writer.encoder.rules(&control);
        }
    }
    batch.end()
}

/// Builds the batch that renews the fence when packets cannot.
pub fn renew(layout: FenceLayout, lease: Lease, first: u32) -> Batch {
    let mut batch = Batch::begin(first);
    for &table in tables(layout.families) {
        let sets = rules::sets(table);
        let mut writer =
            TableWriter { encoder: Encoder { batch: &mut batch, table: &sets }, table };
        // Before Linux 6.12 an existing element would keep its timeout.
        writer.stop_timers();
        writer.start_renewed(layout.timeouts, lease);
        writer.start_timer(ARMED, layout.timeouts.armed(), layout.timeouts.armed());
    }
    batch.end()
}

/// Builds the batch that removes the tables, whether or not they exist.
pub fn remove(families: Families, first: u32) -> Batch {
    let mut batch = Batch::begin(first);
    tables(families).iter().for_each(|table| batch.remove_table(table.family(), table.name));
    batch.end()
}

/// The attributes of a query for the rules that admit renewals.
pub fn control_query(table: FenceTable) -> Attributes {
    in_table(table.name).put_text(nfta::RULE_CHAIN, CONTROL)
}

/// The attributes of a query for one element.
pub fn element_query(table: FenceTable, set: &str, key: &[u8]) -> Attributes {
    element_list(table.name, set, [element(key)])
}

/// The remaining time of the element in a response.
pub fn expiration(response: &[u8]) -> Option<Duration> {
    let path = [nfta::SET_ELEM_LIST_ELEMENTS, nfta::LIST_ELEM, nfta::SET_ELEM_EXPIRATION];
    let millis = find(response, &path)?;
    Some(Duration::from_millis(u64::from_be_bytes(millis.try_into().ok()?)))
}

/// Adds one table's messages to a batch.
struct TableWriter<'a> {
    encoder: Encoder<'a>,
    table: FenceTable,
}

impl TableWriter<'_> {
    /// Creates the table with its sets and the chain `renew`.
    fn replace_table(&mut self, timeouts: FenceTimeouts) {
        let Self { encoder, table } = self;
        let renew = rules::renew(*table, timeouts);
        encoder.batch.remove_table(table.family(), table.name);
        encoder.batch.create_table(table.family(), table.name);
        encoder.declare_chain(&renew);
        for set in &encoder.table.sets {
            encoder.declare_set(set);
        }
        encoder.rules(&renew);
    }

    /// Creates, refills or deletes the chain `fence`. A chain that stays is never recreated: a
    /// packet could pass the new one before the commit, and the old one after it.
    fn fence_chain(&mut self, ElementChange { before, after }: &ElementChange) {
        let exists = before.guarded.iter().any(|vip| self.table.lists(vip));
        if exists {
            self.encoder.flush_chain(FENCE);
        }
        match rules::fence(self.table, after) {
            Some(chain) if exists => self.encoder.rules(&chain),
            Some(chain) => {
                self.encoder.declare_chain(&chain);
                self.encoder.rules(&chain);
            }
            None if exists => self.encoder.delete_chain(FENCE),
            None => {}
        }
    }

    fn elements(&mut self, message: u16, Elements { guarded, closed }: &Elements) {
        for (set, elements) in [(GUARDED, guarded), (CLOSED, closed)] {
            let own = elements.iter().filter(|element| self.table.lists(element));
            let vips = Vec::from_iter(own.map(|element| vec![element.vip.into()]));
            self.encoder.elements(message, set, &vips);
        }
    }

    /// Lets packets pass under `lease`. Claims wait for the first renewal.
    fn first_timers(&mut self, timeouts: FenceTimeouts, lease: Lease) {
        self.start_timer(ARMED, timeouts.armed(), timeouts.armed());
        if self.table.stops == Stops::Packets {
            self.start_renewed(timeouts, lease);
        }
    }

    fn start_renewed(&mut self, timeouts: FenceTimeouts, lease: Lease) {
        let stops = self.table.stops;
        self.start_timer(RENEWED, stops.deadline(lease.until) - lease.now, timeouts.longest(stops));
    }

    fn stop_timers(&mut self) {
        self.encoder.flush_set(RENEWED);
        self.encoder.flush_set(ARMED);
    }

    /// Puts the one element into `renewed` or `armed`. Renewals may extend it by up to `longest`.
    /// Less than a tick would mean no expiry.
    fn start_timer(&mut self, set: &str, remaining: Duration, longest: Duration) {
        if remaining >= TICK {
            let timer = element(&self.table.ether_type())
                .put(nfta::SET_ELEM_TIMEOUT, &millis(longest.max(remaining)))
                .put(nfta::SET_ELEM_EXPIRATION, &millis(remaining));
            self.encoder.send(NEW_ELEMENTS, &element_list(self.table.name, set, [timer]));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        fence::FenceElement,
        netlink::frame::{attributes_of, frames},
    };
    use std::net::Ipv4Addr;

    fn lease(remaining_ms: u64) -> Lease {
        Lease {
            until: BootInstant::from_boot(Duration::from_millis(remaining_ms)),
            now: BootInstant::default(),
        }
    }

    /// The families of the messages that add elements to `set`.
    fn filled(batch: &Batch, set: &str) -> Vec<u8> {
        let name = [set.as_bytes(), &[0]].concat();
        let names_set = |payload: &[u8]| {
            attributes_of(&payload[4..]).any(|attribute| attribute.unwrap() == (2, &name[..]))
        };
        let added =
            frames(&batch.bytes).map(Result::unwrap).filter(|frame| frame.kind == NEW_ELEMENTS);
        added.filter(|frame| names_set(frame.payload)).map(|frame| frame.payload[0]).collect()
    }

    fn replacement(after: Elements, layout: FenceLayout) -> Batch {
        let replace = FenceChange::Replace(after.clone());
        change(
            &replace,
            &ElementChange { after, ..ElementChange::default() },
            layout,
            1,
            lease(294),
            0,
        )
    }

    #[test]
    fn new_tables_pass_packets_but_no_claims() {
        let layout = FenceLayout { families: Families::Both, ..FenceLayout::default() };
        let batch = replacement(Elements::default(), layout);
        assert_eq!(
            (filled(&batch, RENEWED), filled(&batch, ARMED)),
            (vec![2, 10], vec![2, 3, 10, 10])
        );
    }

    #[test]
    fn less_than_a_tick_renews_nothing() {
        assert_eq!(
            [9, 10].map(|rest| filled(&renew(FenceLayout::default(), lease(rest), 0), RENEWED)),
            [vec![2], vec![2, 3]]
        );
    }

    #[test]
    fn many_vips_are_split_into_messages() {
        let guarded = (0..2500).map(|bits| FenceElement {
            vip: Ipv4Addr::from_bits(bits).into(),
            stops_packets: bits < 1000,
        });
        let elements = Elements { guarded: guarded.collect(), closed: Vec::new() };
        assert_eq!(filled(&replacement(elements, FenceLayout::default()), GUARDED), [2, 3, 3, 3]);
    }

    #[test]
    fn sequence_numbers_wrap() {
        let batch = remove(Families::V4, u32::MAX);
        assert_eq!(
            frames(&batch.bytes).map(|frame| frame.unwrap().sequence).collect::<Vec<_>>(),
            [u32::MAX, 0, 1, 2, 3, 4]
        );
        assert_eq!((batch.first, batch.last), (u32::MAX, 3));
    }
}

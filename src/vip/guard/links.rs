//! Tracks which interfaces can carry a VIP.

use lvs_base::clock::BootInstant;
use lvs_kernel::io::changes::LinkState;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A recovered link is used only after it has been up this long, so that a flapping link does not
/// keep moving VIPs.
pub const LINK_UP_DELAY: Duration = Duration::from_secs(1);

/// The reason why an interface cannot carry a VIP.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unusable {
    Absent,
    Down(LinkState),
    /// Up for less than [`LINK_UP_DELAY`].
    Settling,
}

#[derive(Clone, Debug)]
struct Link {
    name: String,
    other_names: BTreeSet<String>,
    state: LinkState,
    /// Time at which it came up. `None` if that was before monitoring began.
    up_since: Option<BootInstant>,
}

/// This machine's interfaces, by index.
#[derive(Clone, Default, Debug)]
pub struct Links(BTreeMap<u32, Link>);

impl Links {
    /// Adds or updates an interface. `watched` is false for the initial dump, where an unknown link
    /// is not new. Returns true if the link just came up.
    pub fn set(
        &mut self,
        index: u32,
        names: (String, BTreeSet<String>),
        state: LinkState,
        watched: bool,
        now: BootInstant,
    ) -> bool {
        let before = self.0.get(&index);
        let was_up = before.map_or(!watched, |link| link.state == LinkState::Up);
        let came_up = state == LinkState::Up && !was_up;
        let up_since = if came_up { Some(now) } else { before.and_then(|link| link.up_since) };
        let (name, other_names) = names;
        self.0.insert(index, Link { name, other_names, state, up_since });
        came_up
    }

    pub fn remove(&mut self, index: u32) {
        self.0.remove(&index);
    }

    /// Keeps only the interfaces of a new dump.
    pub fn retain(&mut self, listed: &BTreeSet<u32>) {
        self.0.retain(|index, _| listed.contains(index));
    }

    pub fn name(&self, index: u32) -> Option<&str> {
        self.0.get(&index).map(|link| link.name.as_str())
    }

    /// Finds an interface by name or alternative name.
    pub fn index(&self, name: &str) -> Option<u32> {
        let called = |link: &Link| link.name == name || link.other_names.contains(name);
        self.0.iter().find(|(_, link)| called(link)).map(|(index, _)| *index)
    }

    /// Checks whether an interface can carry a VIP. If it `was_usable`, the up delay is skipped,
    /// because the outage was too short to be noticed.
    pub fn usable(&self, name: &str, was_usable: bool, now: BootInstant) -> Result<(), Unusable> {
        let link = self.index(name).and_then(|index| self.0.get(&index)).ok_or(Unusable::Absent)?;
        match (link.state, link.up_since) {
            (LinkState::Up, Some(since)) if !was_usable && now < since + LINK_UP_DELAY => {
                Err(Unusable::Settling)
            }
            (LinkState::Up, _) => Ok(()),
            (
                state @ (LinkState::SetDown | LinkState::NoCarrier | LinkState::NotOperational),
                _,
            ) => Err(Unusable::Down(state)),
        }
    }

    /// Time at which an interface that came up becomes usable.
    pub fn usable_at(&self, name: &str) -> Option<BootInstant> {
        let link = self.index(name).and_then(|index| self.0.get(&index))?;
        link.up_since.filter(|_| link.state == LinkState::Up).map(|since| since + LINK_UP_DELAY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(100) + Duration::from_millis(millis))
    }

    fn named(name: &str) -> (String, BTreeSet<String>) {
        (name.to_owned(), ["uplink".to_owned()].into())
    }

    #[test]
    fn initial_link_is_usable_and_recovered_link_waits() {
        let mut links = Links::default();
        assert!(!links.set(2, named("eth1"), LinkState::Up, false, at(0)));
        assert_eq!(links.usable("eth1", false, at(0)), Ok(()));
        assert!(!links.set(2, named("eth1"), LinkState::NoCarrier, true, at(10)));
        assert_eq!(links.usable("eth1", true, at(10)), Err(Unusable::Down(LinkState::NoCarrier)));
        assert!(links.set(2, named("eth1"), LinkState::Up, true, at(20)));
        assert_eq!(links.usable("eth1", false, at(1019)), Err(Unusable::Settling));
        assert_eq!(
            (links.usable("eth1", false, at(1020)), links.usable_at("eth1")),
            (Ok(()), Some(at(1020)))
        );
        assert_eq!(
            links.usable("eth1", true, at(20)),
            Ok(()),
            "an unnoticed outage needs no delay"
        );
    }

    #[test]
    fn new_link_waits_and_is_found_by_any_name() {
        let mut links = Links::default();
        assert_eq!(links.usable("eth1", false, at(0)), Err(Unusable::Absent));
        assert!(links.set(2, named("eth1"), LinkState::Up, true, at(0)));
        assert_eq!(links.usable("uplink", false, at(0)), Err(Unusable::Settling));
        assert_eq!((links.index("uplink"), links.name(2)), (Some(2), Some("eth1")));
        links.remove(2);
        assert_eq!((links.index("eth1"), links.name(2)), (None, None));
    }
}

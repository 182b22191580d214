//! When observers are due. Pure.

use super::assign::TargetCheck;
use crate::clock::BootInstant;
use std::{
    cmp::Reverse,
    collections::{BinaryHeap, binary_heap::PeekMut},
};

/// Deadlines, each with the check whose observer has it, in one piece of memory: the nodes of a tree that changes with each probe end up all over the heap.
///
/// A deadline that its observer no longer has stays until it comes. The observer knows that it is not due then.
#[derive(Debug, Default)]
pub(super) struct Deadlines(BinaryHeap<Reverse<(BootInstant, TargetCheck)>>);

impl Deadlines {
    /// These, and no former ones.
    pub(super) fn of(all: impl Iterator<Item = (BootInstant, TargetCheck)>) -> Self {
        Self(all.map(Reverse).collect())
    }

    /// Takes one in.
    pub(super) fn add(&mut self, at: BootInstant, asked: TargetCheck) {
        self.0.push(Reverse((at, asked)));
    }

    /// Whether most are former ones, where there are so many observers.
    pub(super) fn are_mostly_former(&self, observers: usize) -> bool {
        self.0.len() > 2 * observers
    }

    /// The next one.
    pub(super) fn next(&self) -> Option<BootInstant> {
        self.0.peek().map(|Reverse((at, _))| *at)
    }

    /// Takes out the next one, if it has come.
    pub(super) fn take_due(&mut self, now: BootInstant) -> Option<TargetCheck> {
        let Reverse((_, asked)) = PeekMut::pop(self.0.peek_mut().filter(|next| next.0.0 <= now)?);
        Some(asked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::fixture::target;
    use std::{iter::from_fn, time::Duration};

    #[test]
    fn those_that_have_come_are_taken_out_in_order_and_the_others_stay() {
        let at = |second| BootInstant::from_boot(Duration::from_secs(second));
        let asked = |server| TargetCheck { target: target("http", server), nth: 0 };
        let mut deadlines = Deadlines::of([(at(3), asked("r1")), (at(2), asked("r2"))].into_iter());
        deadlines.add(at(1), asked("r3"));
        assert_eq!([1, 2].map(|observers| deadlines.are_mostly_former(observers)), [true, false]);
        assert_eq!(from_fn(|| deadlines.take_due(at(2))).collect::<Vec<_>>(), [asked("r3"), asked("r2")]);
        assert_eq!(deadlines.next(), Some(at(3)));
    }
}

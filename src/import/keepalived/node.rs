//! Typed access to statements. Reading a statement marks its line as carried over.

use super::{syntax::Statement, words};
use crate::{
    Treatment,
    ledger::{At, Found, Ledger},
};
use std::{net::IpAddr, ops::RangeInclusive, time::Duration};

/// Methods that take `names`, which are separated by spaces, look them up in the node's block.
#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    statement: &'a Statement,
    pub ledger: &'a Ledger,
}

impl<'a> Node<'a> {
    pub fn new(statement: &'a Statement, ledger: &'a Ledger) -> Self {
        Self { statement, ledger }
    }

    pub fn at(self) -> At {
        self.statement.at
    }

    pub fn is_before(self, other: Self) -> bool {
        self.statement.position < other.statement.position
    }

    pub fn text(self) -> &'a str {
        &self.statement.text
    }

    /// All words, including the keyword.
    pub fn words(self) -> &'a [String] {
        &self.statement.words
    }

    pub fn keyword(self) -> &'a str {
        &self.statement.words[0]
    }

    pub fn args(self) -> &'a [String] {
        &self.statement.words[1..]
    }

    /// The first word after the keyword.
    pub fn arg(self) -> Option<&'a str> {
        self.args().first().map(String::as_str)
    }

    pub fn found<T>(self, value: T) -> Found<T> {
        Found { value, at: self.at() }
    }

    pub fn change(self, note: impl AsRef<str>) {
        self.ledger.change(self.at(), note);
    }

    /// Reports that keepalived ignores the statement and its block.
    pub fn ignore(self, note: impl AsRef<str>) {
        self.statement.dismiss(Treatment::Ignored, note.as_ref(), self.ledger);
    }

    /// Reports the statement and its block as unsupported.
    pub fn refuse(self, note: impl AsRef<str>) {
        self.statement.dismiss(Treatment::Unsupported, note.as_ref(), self.ledger);
    }

    pub fn all(self, names: &'static str) -> impl Iterator<Item = Node<'a>> + use<'a> {
        let is_named = move |inner: &&Statement| names.split(' ').any(|it| it == inner.words[0]);
        self.statement.body.iter().filter(is_named).map(move |inner| self.read(inner))
    }

    /// The lines of this list.
    pub fn lines(self) -> impl Iterator<Item = Node<'a>> + use<'a> {
        self.statement.body.iter().map(move |inner| self.read(inner))
    }

    /// The lines of all lists with these names.
    pub fn entries(self, names: &'static str) -> impl Iterator<Item = Node<'a>> + use<'a> {
        self.all(names).flat_map(Node::lines)
    }

    fn read(self, statement: &'a Statement) -> Self {
        self.ledger.carry(statement.at);
        Self { statement, ..self }
    }

    /// Joins the blocks with these names, which keepalived lets a file repeat.
    pub fn joined(self, names: &'static str) -> Statement {
        let body = self.all(names).flat_map(|block| &block.statement.body).cloned().collect();
        Statement { body, ..Statement::default() }
    }

    pub fn last(self, names: &'static str) -> Option<Self> {
        self.all(names).last()
    }

    pub fn has(self, names: &'static str) -> bool {
        self.last(names).is_some()
    }

    /// Marks keywords as carried over that ask for what lvs-agent does anyway.
    pub fn accept(self, names: &'static str) {
        self.all(names).for_each(drop);
    }

    /// For keywords of which keepalived uses only the first.
    pub fn first(self, names: &'static str) -> Option<Self> {
        let mut all = self.all(names);
        let first = all.next();
        all.for_each(|later| later.ignore("an earlier line already sets this"));
        first
    }

    /// Returns the last valid value, as keepalived does.
    pub fn value<T>(
        self,
        names: &'static str,
        parse: impl Fn(Self) -> Option<T>,
    ) -> Option<Found<T>> {
        let mut last: Option<Found<T>> = None;
        for node in self.all(names) {
            let Some(value) = parse(node) else {
                node.ignore("the value is invalid");
                continue;
            };
            if let Some(earlier) = last.replace(node.found(value)).filter(|it| it.at != node.at()) {
                self.ledger.ignore(earlier.at, "a later line replaces this one");
            }
        }
        last
    }

    pub fn word(self, names: &'static str) -> Option<Found<&'a str>> {
        self.value(names, Self::arg)
    }

    /// A number from which keepalived drops any trailing characters.
    pub fn number(self, names: &'static str, range: RangeInclusive<i64>) -> Option<Found<i64>> {
        self.value(names, |node| node.integer(node.arg()?, range.clone()))
    }

    pub fn integer(self, word: &str, range: RangeInclusive<i64>) -> Option<i64> {
        let number = words::leading_integer(word).filter(|number| range.contains(number))?;
        if word.parse::<i64>().is_err() {
            self.change(format!("`{word}` is read as {number}, as keepalived does"));
        }
        Some(number)
    }

    /// A number that is invalid with trailing characters.
    pub fn exact(self, names: &'static str, range: RangeInclusive<i64>) -> Option<Found<i64>> {
        self.value(names, |node| node.arg()?.parse().ok().filter(|number| range.contains(number)))
    }

    pub fn seconds(self, names: &'static str) -> Option<Found<Duration>> {
        self.value(names, |node| words::leading_seconds(node.arg()?))
    }

    /// Like [`Self::seconds`], but 0 is invalid.
    pub fn period(self, names: &'static str) -> Option<Found<Duration>> {
        self.value(names, |node| words::leading_seconds(node.arg()?).filter(|it| !it.is_zero()))
    }

    pub fn address(self, names: &'static str) -> Option<Found<IpAddr>> {
        self.value(names, |node| words::address(node.arg()?))
    }

    /// A boolean that is true without a value.
    pub fn switch(self, names: &'static str) -> Option<bool> {
        let parse = |node: Self| match node.arg() {
            None | Some("true" | "on" | "yes") => Some(true),
            Some("false" | "off" | "no") => Some(false),
            Some(_) => None,
        };
        self.value(names, parse).map(|found| found.value)
    }
}

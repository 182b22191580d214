//! The text that a parser reads: one file, or several that form one configuration.

use std::ops::Range;

/// Longer names are cut, since every problem repeats its file's name.
const MAX_NAME_BYTES: usize = 1024;

/// One or more cluster files, joined so that one byte offset identifies a position in any of them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Files {
    name: String,
    text: String,
    /// The offset and name of each file; empty if there is only one.
    starts: Vec<(usize, String)>,
}

impl Files {
    /// Joins the first file and any others, each given as its name and text.
    pub fn new(first: (String, String), more: impl IntoIterator<Item = (String, String)>) -> Self {
        let cut = |name: String| name[..name.floor_char_boundary(MAX_NAME_BYTES)].to_owned();
        let mut name = cut(first.0);
        let mut text = first.1;
        let mut starts = Vec::new();
        for (name, more) in more {
            text.push('\n');
            starts.push((text.len(), cut(name)));
            text.push_str(&more);
        }
        if !starts.is_empty() {
            let plural = if starts.len() == 1 { "" } else { "s" };
            let all = format!("{name} with {} more file{plural}", starts.len());
            starts.insert(0, (0, std::mem::replace(&mut name, all)));
        }
        Self { name, text, starts }
    }

    /// Names the files as a whole, for messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn input(&self) -> Input<'_> {
        Input { name: &self.name, text: &self.text, starts: &self.starts, is_generated: false }
    }
}

/// A text with the names of its parts.
#[derive(Clone, Copy)]
pub(super) struct Input<'s> {
    pub(super) name: &'s str,
    pub(super) text: &'s str,
    /// The offset and name of each part; empty if there is only one.
    pub(super) starts: &'s [(usize, String)],
    /// The text is one document that no user has seen, and its parts are items such as `vip web`.
    pub(super) is_generated: bool,
}

impl<'s> Input<'s> {
    pub(super) fn one(name: &'s str, text: &'s str) -> Self {
        Self { name, text, starts: &[], is_generated: false }
    }

    /// The offset and name of the part that contains `at`.
    pub(super) fn part_at(&self, at: usize) -> (usize, &'s str) {
        let before = &self.starts[..self.starts.partition_point(|(start, _)| *start <= at)];
        before.last().map_or((0, self.name), |(start, name)| (*start, name.as_str()))
    }

    /// The name and range of each TOML document.
    pub(super) fn documents(&self) -> Vec<(&'s str, Range<usize>)> {
        if self.starts.is_empty() || self.is_generated {
            return vec![(self.name, 0..self.text.len())];
        }
        let ends = self.starts[1..].iter().map(|(start, _)| *start).chain([self.text.len()]);
        let starts = self.starts.iter();
        starts.zip(ends).map(|((start, name), end)| (name.as_str(), *start..end)).collect()
    }
}

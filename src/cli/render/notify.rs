//! The results of `notify test`.

use super::{
    WIDTH,
    grid::{Cell, Grid, Row},
    text::{Palette, Tone, clean},
};
use serde::Serialize;

/// The result for one receiver. The JSON field names are stable.
#[derive(Debug, Serialize)]
pub(crate) struct ReceiverTest {
    /// The position of its table in agent.toml, from 1.
    pub(crate) number: usize,
    pub(crate) receiver: String,
    pub(crate) ok: bool,
    pub(crate) error: Option<String>,
}

/// One row for each receiver, with the error below it.
pub(crate) fn receiver_tests(results: &[ReceiverTest], palette: Palette) -> String {
    let row = |ReceiverTest { number, receiver, ok, error }: &ReceiverTest| {
        let result = if *ok { Cell::new(Tone::Good, "ok") } else { Cell::new(Tone::Bad, "failed") };
        let cells = vec![number.to_string().into(), result, clean(receiver).into()];
        Row { cells, notes: error.iter().map(|error| clean(error).into()).collect() }
    };
    let grid = Grid {
        headers: vec!["NUMBER", "RESULT", "RECEIVER"],
        rows: results.iter().map(row).collect(),
    };
    grid.lines(0, WIDTH, palette).iter().map(|line| format!("{line}\n")).collect()
}

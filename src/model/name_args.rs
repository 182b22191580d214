//! Reads the names that are stored in lower case, from arguments and files in any case.

use crate::{BadName, IdentityName, NodeName, ZoneName};
use clap::builder::{ValueParser, ValueParserFactory};
use std::str::FromStr;

/// Parses a name in any case and folds it to lower case.
///
/// # Errors
/// The text is not a valid name.
pub fn lower_case_name<N: FromStr<Err = BadName>>(text: &str) -> Result<N, String> {
    text.to_ascii_lowercase().parse().map_err(|_| BadName::new(text).to_string())
}

/// Parses a zone. Zones are only compared with each other, so `Rack A1` can become `rack-a1`.
///
/// # Errors
/// The text is not a valid name, even with spaces replaced.
pub fn zone(text: &str) -> Result<ZoneName, String> {
    lower_case_name(&text.split_ascii_whitespace().collect::<Vec<_>>().join("-"))
}

impl ValueParserFactory for NodeName {
    type Parser = ValueParser;

    fn value_parser() -> ValueParser {
        lower_case_name::<Self>.into()
    }
}

impl ValueParserFactory for IdentityName {
    type Parser = ValueParser;

    fn value_parser() -> ValueParser {
        lower_case_name::<Self>.into()
    }
}

impl ValueParserFactory for ZoneName {
    type Parser = ValueParser;

    fn value_parser() -> ValueParser {
        zone.into()
    }
}

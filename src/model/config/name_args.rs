//! Makes arguments case-insensitive for names that are stored in lower case.

use crate::{IdentityName, NodeName, ZoneName, config::value};
use clap::builder::{ValueParser, ValueParserFactory};

impl ValueParserFactory for NodeName {
    type Parser = ValueParser;

    fn value_parser() -> ValueParser {
        value::lower_case_name::<Self>.into()
    }
}

impl ValueParserFactory for IdentityName {
    type Parser = ValueParser;

    fn value_parser() -> ValueParser {
        value::lower_case_name::<Self>.into()
    }
}

impl ValueParserFactory for ZoneName {
    type Parser = ValueParser;

    fn value_parser() -> ValueParser {
        value::zone.into()
    }
}

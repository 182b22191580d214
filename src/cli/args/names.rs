//! Lets an address stand for the name of a node, VIP group, service or server, in every command.
//!
//! Arguments are recognised by their type, so a new one needs nothing here. Those that take a
//! [`ServerSelector`] are left alone, because it holds an address itself.

use super::{Args, ObjectKind, help};
use clap::{Arg, Command, CommandFactory, FromArgMatches};
use lvs_config::value::lower_case_name;
use lvs_model::{NodeName, ServerSelector, ServiceName, VipName};
use std::{any::TypeId, ffi::OsString, str::FromStr};

/// Commands whose name is that of no member.
const NEW_NAMES: [&str; 3] = ["configure", "takeover", "node allow"];

/// Parses a command line. `name_of` returns the name of the object that has an address.
///
/// # Errors
/// A usage error, or the help.
pub fn parse_with_names(
    words: &[OsString],
    name_of: impl Fn(ObjectKind, &ServerSelector) -> Result<String, String>
    + Clone
    + Send
    + Sync
    + 'static,
) -> Result<Args, clap::Error> {
    let resolve = move |kind, text: &str| match text
        .parse::<ServerSelector>()
        .ok()
        .filter(|given| given.address().is_some())
    {
        Some(address) => name_of(kind, &address),
        None => Ok(text.to_owned()),
    };
    let mut root = Args::command().mut_subcommands(|command| accept(command, "", &resolve));
    // Only `lvs-agent help` and the manual list every command.
    if !words.iter().any(|word| word == "help") {
        root = root.override_help(help::EVERYDAY);
    }
    let mut matches = root.try_get_matches_from_mut(words)?;
    Args::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut root))
}

/// Replaces the parsers of the names that `command` and its subcommands take.
fn accept(
    command: Command,
    parent: &str,
    resolve: &(impl Fn(ObjectKind, &str) -> Result<String, String> + Clone + Send + Sync + 'static),
) -> Command {
    let path = format!("{parent} {}", command.get_name()).trim().to_owned();
    if NEW_NAMES.contains(&path.as_str()) {
        return command;
    }
    let replace = |arg: Arg| {
        let resolve = resolve.clone();
        let parsed = arg.get_value_parser().type_id();
        if parsed == TypeId::of::<NodeName>() {
            arg.value_parser(move |text: &str| {
                lower_case_name::<NodeName>(&resolve(ObjectKind::Node, text)?)
            })
        } else if parsed == TypeId::of::<VipName>() {
            arg.value_parser(move |text: &str| name::<VipName>(&resolve(ObjectKind::Vip, text)?))
        } else if parsed == TypeId::of::<ServiceName>() {
            arg.value_parser(move |text: &str| {
                name::<ServiceName>(&resolve(ObjectKind::Service, text)?)
            })
        } else if let Some(kind) = kind_of_text(&path, arg.get_id().as_str()) {
            arg.value_parser(move |text: &str| resolve(kind, text))
        } else {
            arg
        }
    };
    command.mut_args(replace).mut_subcommands(|command| accept(command, &path, resolve))
}

/// The names that are kept as plain text.
fn kind_of_text(command: &str, argument: &str) -> Option<ObjectKind> {
    match (command, argument) {
        ("server set" | "server remove", "name") => Some(ObjectKind::Server),
        ("service set" | "service remove", "name") => Some(ObjectKind::Service),
        ("vip set" | "vip remove", "name") => Some(ObjectKind::Vip),
        ("node label", "words") => Some(ObjectKind::Node),
        _ => None,
    }
}

fn name<T: FromStr<Err: ToString>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|why: T::Err| why.to_string())
}

//! The reference of commands, from the command line's definition and help texts.

use super::blocks::{escaped, fenced, names, paragraph, table};
use crate::{
    commands::{help_of, is_automatic},
    help::Part,
    markdown::anchor,
    visible,
};
use anyhow::Result;
use clap::{Arg, Command};
use lvs_cli::COMMAND_GROUPS;

/// `root` must be built.
pub fn all(root: &Command) -> Result<String> {
    let groups = COMMAND_GROUPS.map(|(title, names)| {
        (title, Vec::from_iter(names.iter().filter_map(|name| root.find_subcommand(name))))
    });
    let index = groups.iter().map(|(title, commands)| {
        let links: Vec<String> = commands.iter().map(|command| link("", command)).collect();
        [(*title).to_owned(), links.join(", ")]
    });
    let mut text = table(["task", "commands"], index);
    text += "## Global options\n";
    text.extend(help_of(root)?.description.iter().map(prose));
    text += &arguments(root.get_arguments());
    for (title, commands) in groups {
        text += &format!("## {title}\n\n");
        for command in commands {
            text += &section(command, 3)?;
        }
    }
    Ok(text)
}

/// A link to the command's section in `page`.
pub fn link(page: &str, command: &Command) -> String {
    let name = full_name(command);
    format!("[`{}`]({page}#{})", name.trim_start_matches("lvs-agent "), anchor(name))
}

fn full_name(command: &Command) -> &str {
    command.get_bin_name().unwrap_or(command.get_name())
}

fn section(command: &Command, level: usize) -> Result<String> {
    let help = help_of(command)?;
    let mut text = format!("{} {}\n", "#".repeat(level), full_name(command));
    let about = command.get_about().map(|about| Part::Paragraph(format!("{about}.")));
    text.extend(help.description.first().or(about.as_ref()).map(prose));
    text += &fenced("text", &[command.clone().render_usage().to_string()]);
    if command.get_visible_aliases().next().is_some() {
        text += &paragraph(&format!("Alias: {}.", names(command.get_visible_aliases())));
    }
    let is_own = |argument: &&Arg| !argument.is_global_set() && !is_automatic(argument);
    text += &arguments(command.get_arguments().filter(is_own));
    if !help.examples.is_empty() {
        text += &fenced("sh", &help.examples);
    }
    text.extend(help.description.iter().skip(1).map(prose));
    for (column, rows) in [("file", help.files), ("exit code", help.exit_codes)] {
        let rows = rows.iter().map(|(left, right)| [escaped(left), escaped(right)]);
        text += &table([column, "meaning"], rows);
    }
    for member in visible(command) {
        text += &section(member, level + 1)?;
    }
    Ok(text)
}

fn prose(part: &Part) -> String {
    match part {
        Part::Paragraph(text) => paragraph(&escaped(text)),
        Part::Code(lines) => fenced("text", lines),
        Part::Titled(title, lines) => paragraph(&(escaped(title) + ":")) + &fenced("text", lines),
    }
}

fn arguments<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let shown = arguments.filter(|argument| !argument.is_hide_set());
    table(["argument", "description"], shown.map(argument))
}

fn argument(argument: &Arg) -> [String; 2] {
    let short = argument.get_short().filter(|_| argument.get_long().is_some());
    let mut spellings = Vec::from_iter(short.map(|short| format!("-{short}")));
    spellings.push(argument.to_string());
    let aliases = argument.get_visible_aliases().unwrap_or_default();
    spellings.extend(aliases.iter().map(|alias| format!("--{alias}")));

    let help = argument.get_long_help().or(argument.get_help());
    let help = help.map_or_default(|help| escaped(&help.to_string()));
    let mut text = format!("{}.", help.trim_end_matches('.'));
    let values = argument.get_possible_values();
    let values = values.iter().filter(|value| !value.is_hide_set()).map(|value| {
        let help = value.get_help().map(|help| format!(" ({})", escaped(&help.to_string())));
        names([value.get_name()]) + &help.unwrap_or_default()
    });
    let defaults = argument.get_default_values().iter().filter_map(|value| value.to_str());
    let is_flag = !argument.get_action().takes_values();
    for (label, list, is_hidden) in [
        ("Values", Vec::from_iter(values).join(", "), argument.is_hide_possible_values_set()),
        ("Default", names(defaults), is_flag || argument.is_hide_default_value_set()),
        (
            "Environment",
            names(argument.get_env().and_then(|name| name.to_str())),
            argument.is_hide_env_set(),
        ),
    ] {
        if !is_hidden && !list.is_empty() {
            text += &format!(" {label}: {list}.");
        }
    }
    [names(spellings.iter().map(String::as_str)), text]
}

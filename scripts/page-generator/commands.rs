//! Generates the section 8 pages from the command line's definition and help texts.

use super::{
    help::{Help, Part},
    page::{Page, Stamp, fit_lines, prose, reference},
    references, visible,
};
use anyhow::{Context, Result};
use clap::{Arg, ArgAction, Command};
use clap_mangen::Man;
use roff::{Inline, bold, italic, roman};

/// Returns all section 8 pages with their file names. `root` must be built.
pub fn pages(root: &Command, stamp: &Stamp) -> Result<Vec<(String, String)>> {
    let names: Vec<String> = visible(root).map(|command| command.get_name().to_owned()).collect();
    let mut pages = vec![("lvs-agent.8".to_owned(), overview(root, stamp)?)];
    for command in visible(root) {
        let name = format!("lvs-agent-{}", command.get_name());
        let page = command_page(command, &name, stamp, &names)
            .with_context(|| format!("page {name}(8)"))?;
        pages.push((format!("{name}.8"), page));
    }
    Ok(pages)
}

/// lvs-agent(8).
fn overview(root: &Command, stamp: &Stamp) -> Result<String> {
    let help = help_of(root)?;
    let mut page = Page::new("lvs-agent", 8, stamp);
    name(&mut page, root)?;
    let lines = vec![
        vec![
            bold("lvs-agent"),
            roman(" ["),
            italic("OPTION"),
            roman("...] "),
            italic("COMMAND"),
            roman(" ["),
            italic("ARGUMENT"),
            roman("...]"),
        ],
        vec![bold("lvs-agent"), roman(" "), bold("--help"), roman(" | "), bold("--version")],
        vec![
            bold("lvs-agent"),
            roman(" "),
            bold("help"),
            roman(" ["),
            italic("COMMAND"),
            roman("...]"),
        ],
    ];
    page.section("SYNOPSIS").lines(lines);
    page.section("DESCRIPTION");
    let about = root
        .get_long_about()
        .or(root.get_about())
        .context("the root command has no description")?
        .to_string();
    for paragraph in about.split("\n\n") {
        page.paragraph(prose(&paragraph.replace('\n', " ")));
    }
    describe(&mut page, &help)?;
    page.section("COMMANDS");
    for command in visible(root) {
        let about = command.get_about().map_or_default(ToString::to_string);
        let mut text = prose(&format!("{about}. See "));
        text.extend(reference(&format!("lvs-agent-{}", command.get_name()), 8));
        text.push(roman("."));
        page.tagged(vec![bold(command.get_name())], vec![text]);
    }
    page.add(&options(root, |_| false)?);
    columns(&mut page, "FIRST STEPS", &help.first_steps, bold);
    page.section("ENVIRONMENT");
    environment(&mut page, root);
    columns(&mut page, "FILES", &help.files, italic);
    columns(&mut page, "EXIT STATUS", &help.exit_codes, bold);
    examples(&mut page, &help)?;
    let mut others: Vec<(u8, String)> =
        visible(root).map(|command| (8, format!("lvs-agent-{}", command.get_name()))).collect();
    others.extend([
        (5, "agent.toml".to_owned()),
        (5, "cluster.toml".to_owned()),
        (8, "ipvsadm".to_owned()),
    ]);
    page.see_also(others);
    page.paragraph(vec![
        roman("Operations, security and troubleshooting: the documents in "),
        italic("/usr/share/doc/lvs-agent/"),
        roman("."),
    ]);
    Ok(page.finish())
}

/// Generates the page of a command, including its subcommands.
fn command_page(command: &Command, title: &str, stamp: &Stamp, names: &[String]) -> Result<String> {
    let help = help_of(command)?;
    let mut page = Page::new(title, 8, stamp);
    name(&mut page, command)?;
    let forms = if command.has_subcommands() {
        visible(command).map(synopsis).collect()
    } else {
        vec![synopsis(command)]
    };
    page.section("SYNOPSIS").lines(forms);
    page.section("DESCRIPTION");
    describe(&mut page, &help)?;
    if help.description.is_empty() {
        page.paragraph(prose(&format!(
            "{}.",
            command.get_about().map_or_default(ToString::to_string)
        )));
    }
    let mut texts = vec![text_of(command)];
    if command.has_subcommands() {
        page.section("COMMANDS");
        for member in visible(command) {
            texts.push(text_of(member));
            part(&mut page, member)
                .with_context(|| format!("its command {}", member.get_name()))?;
        }
    }
    page.add(&options(command, |_| false)?);
    page.section("EXIT STATUS");
    for (code, what) in &help.exit_codes {
        page.tagged(vec![bold(code)], vec![prose(what)]);
    }
    let before = if help.exit_codes.is_empty() {
        "The exit status is one of those in "
    } else {
        "All exit statuses: "
    };
    page.paragraph([vec![roman(before)], reference("lvs-agent", 8), vec![roman(".")]].concat());
    examples(&mut page, &help)?;
    let mut others = references(&texts.join(" "), names);
    others.push((8, "lvs-agent".to_owned()));
    others.retain(|(_, other)| other != title);
    page.see_also(others);
    Ok(page.finish())
}

/// Adds one subcommand to its parent's page.
fn part(page: &mut Page, command: &Command) -> Result<()> {
    let help = help_of(command)?;
    page.subsection(command.get_bin_name().unwrap_or(command.get_name()));
    page.paragraph(synopsis(command));
    describe(page, &help)?;
    // Global options are listed once, at the end of the page.
    let common = |argument: &Arg| argument.is_global_set() || is_automatic(argument);
    page.add(options(command, common)?.trim_start_matches(".SH OPTIONS\n"));
    if !help.exit_codes.is_empty() {
        page.paragraph(prose("Exit statuses:"));
        for (code, what) in &help.exit_codes {
            page.tagged(vec![bold(code)], vec![prose(what)]);
        }
    }
    if !help.examples.is_empty() {
        page.paragraph(prose("For example:")).example(&fit_lines(&help.examples)?);
    }
    Ok(())
}

fn name(page: &mut Page, command: &Command) -> Result<()> {
    let about =
        command.get_about().map(ToString::to_string).context("a command has no description")?;
    let mut letters = about.chars();
    let lower: String =
        letters.next().into_iter().flat_map(char::to_lowercase).chain(letters).collect();
    let mut roff = Vec::new();
    Man::new(command.clone().about(lower)).render_name_section(&mut roff)?;
    page.add(&String::from_utf8(roff)?);
    Ok(())
}

/// Renders the options with clap_mangen, except those that `skip` matches.
fn options(command: &Command, skip: impl Fn(&Arg) -> bool) -> Result<String> {
    let hide = |argument: Arg| if skip(&argument) { argument.hide(true) } else { argument };
    let mut roff = Vec::new();
    Man::new(command.clone().mut_args(hide)).render_options_section(&mut roff)?;
    Ok(super::source::without_preamble(&String::from_utf8(roff)?).to_owned())
}

/// `--help` and `--version`.
pub fn is_automatic(argument: &Arg) -> bool {
    use ArgAction::{Help, HelpLong, HelpShort, Version};
    matches!(argument.get_action(), Help | HelpLong | HelpShort | Version)
}

/// Renders a command's synopsis, with its own options.
fn synopsis(command: &Command) -> Vec<Inline> {
    let mut line = vec![bold(command.get_bin_name().unwrap_or(command.get_name()))];
    let own = |argument: &&Arg| {
        !argument.is_hide_set() && !argument.is_global_set() && !is_automatic(argument)
    };
    let (positionals, options): (Vec<&Arg>, Vec<&Arg>) =
        command.get_arguments().filter(own).partition(|argument| argument.is_positional());
    for argument in options.into_iter().chain(positionals) {
        let (open, close) = if argument.is_required_set() { ("", "") } else { ("[", "]") };
        line.push(roman(format!(" {open}")));
        let values = argument.get_num_args().filter(|range| range.takes_values());
        let several =
            argument.is_positional() && values.is_some_and(|range| range.max_values() > 1);
        if let Some(long) = argument.get_long() {
            line.push(bold(format!("--{long}")));
        }
        if let Some(range) = values {
            let optional = range.min_values() == 0 && !argument.is_positional();
            // A non-breaking space.
            let before = if argument.is_positional() { "" } else { "\u{a0}" };
            line.push(roman(format!("{before}{}", if optional { "[" } else { "" })));
            line.push(italic(
                argument
                    .get_value_names()
                    .unwrap_or_default()
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(" "),
            ));
            line.push(roman(if optional { "]" } else { "" }));
        }
        line.push(roman(format!("{}{close}", if several { "..." } else { "" })));
    }
    line
}

fn describe(page: &mut Page, help: &Help) -> Result<()> {
    for part in &help.description {
        match part {
            Part::Paragraph(text) => page.paragraph(prose(text)),
            Part::Code(lines) => page.example(&fit_lines(lines)?),
            Part::Titled(title, lines) => {
                page.paragraph(prose(&format!("{title}:"))).example(&fit_lines(lines)?)
            }
        };
    }
    Ok(())
}

fn examples(page: &mut Page, help: &Help) -> Result<()> {
    if !help.examples.is_empty() {
        page.section("EXAMPLES").example(&fit_lines(&help.examples)?);
    }
    Ok(())
}

fn columns(page: &mut Page, title: &str, rows: &[(String, String)], tag: fn(String) -> Inline) {
    if rows.is_empty() {
        return;
    }
    page.section(title);
    for (left, right) in rows {
        page.tagged(vec![tag(left.clone())], vec![prose(right)]);
    }
}

/// Lists the environment variables of all commands' options.
fn environment(page: &mut Page, root: &Command) {
    let mut seen: Vec<(String, Option<String>)> = Vec::new();
    let mut add_variable = |page: &mut Page, argument: &Arg, page_name: Option<&str>| {
        let (Some(variable), Some(long)) = (argument.get_env(), argument.get_long()) else {
            return;
        };
        let variable = variable.to_string_lossy().into_owned();
        // A global option is listed once, any other once for each command.
        let is_listed = seen.iter().any(|(name, listed_for)| {
            *name == variable && (listed_for.is_none() || listed_for.as_deref() == page_name)
        });
        if argument.is_hide_set() || argument.is_hide_env_set() || is_listed {
            return;
        }
        let mut text = vec![roman("Used for "), bold(format!("--{long}"))];
        if let Some(page_name) = page_name {
            text.push(roman(" of "));
            text.extend(reference(page_name, 8));
        }
        text.push(roman(" if that is not given."));
        page.tagged(vec![bold(variable.clone())], vec![text]);
        seen.push((variable, page_name.map(str::to_owned)));
    };
    for argument in root.get_arguments() {
        add_variable(page, argument, None);
    }
    for command in visible(root) {
        let page_name = format!("lvs-agent-{}", command.get_name());
        let members = visible(command).flat_map(Command::get_arguments);
        for argument in command.get_arguments().chain(members) {
            add_variable(page, argument, Some(&page_name));
        }
    }
    // Read directly by the terminal code, so clap does not know it.
    page.tagged(vec![bold("NO_COLOR")], vec![prose("If set and not empty, disables colours.")]);
}

fn text_of(command: &Command) -> String {
    let parts = command.get_before_help().into_iter().chain(command.get_after_help());
    parts.map(ToString::to_string).collect::<Vec<_>>().join("\n\n")
}

pub fn help_of(command: &Command) -> Result<Help> {
    Help::read(&text_of(command)).with_context(|| {
        format!("help of `{}`", command.get_bin_name().unwrap_or(command.get_name()))
    })
}

//! Builds one man page from sections, paragraphs, tagged lists and examples.

use super::source;
use anyhow::{Context, Result};
use roff::{Inline, Roff, bold, roman};

/// Width of an example on an 80-column terminal: man(1) leaves two columns free and indents by
/// seven.
pub const EXAMPLE_COLUMNS: usize = 71;

/// The date and version shared by all pages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stamp {
    /// The release date, or empty if unreleased.
    pub date: String,
    /// Version of lvs-agent.
    pub version: String,
}

/// A man page under construction.
#[derive(Debug)]
pub struct Page {
    source: String,
}

impl Page {
    /// Starts the page `name(section)` with its title line.
    pub fn new(name: &str, section: u8, stamp: &Stamp) -> Self {
        let manual = if section == 5 { "File Formats" } else { "System Administration" };
        let quoted = |text: &str| format!("\"{text}\"");
        let date = quoted(&stamp.date);
        let version = quoted(&format!("lvs\\-agent {}", stamp.version));
        let title = name.to_uppercase().replace('-', "\\-");
        // Quote these arguments ourselves, since roff drops empty ones. Disable justification and
        // hyphenation, including HY, from which macros would re-enable it.
        let source = format!(
            ".TH {title} {section} {date} {version} {}\n.ad l\n.nh\n.nr HY 0\n",
            quoted(manual)
        );
        Self { source }
    }

    /// Appends output of clap_mangen or roff.
    pub fn add(&mut self, roff: &str) -> &mut Self {
        self.source += source::without_preamble(roff);
        self
    }

    fn roff(&mut self, fill: impl FnOnce(&mut Roff)) -> &mut Self {
        let mut roff = Roff::new();
        fill(&mut roff);
        self.add(&roff.render())
    }

    pub fn section(&mut self, name: &str) -> &mut Self {
        self.roff(|roff| {
            roff.control("SH", [name]);
        })
    }

    pub fn subsection(&mut self, name: &str) -> &mut Self {
        self.roff(|roff| {
            roff.control("SS", [name.replace('-', "\\-").as_str()]);
        })
    }

    /// Adds a paragraph. The first in a section has no `.PP`, which nroff would warn about.
    pub fn paragraph(&mut self, text: Vec<Inline>) -> &mut Self {
        let control = (!self.at_heading()).then_some("PP");
        self.roff(|roff| {
            if let Some(control) = control {
                roff.control(control, []);
            }
            roff.text(text);
        })
    }

    /// Adds lines separated by breaks, as for a synopsis.
    pub fn lines(&mut self, lines: Vec<Vec<Inline>>) -> &mut Self {
        for (at, line) in lines.into_iter().enumerate() {
            if at == 0 {
                self.paragraph(line);
            } else {
                self.roff(|roff| {
                    roff.control("br", []).text(line);
                });
            }
        }
        self
    }

    /// Adds a tag and its description, whose parts are separated by breaks.
    pub fn tagged(&mut self, tag: Vec<Inline>, bodies: Vec<Vec<Inline>>) -> &mut Self {
        self.roff(|roff| {
            roff.control("TP", []).text(tag);
            for (at, body) in bodies.into_iter().enumerate() {
                if at > 0 {
                    roff.control("br", []);
                }
                roff.text(body);
            }
        })
    }

    /// Adds a list item.
    pub fn bullet(&mut self, text: Vec<Inline>) -> &mut Self {
        self.roff(|roff| {
            roff.control("IP", ["\\(bu", "2"]).text(text);
        })
    }

    /// Adds verbatim lines.
    pub fn example(&mut self, lines: &[String]) -> &mut Self {
        let control = (!self.at_heading()).then_some("PP");
        self.roff(|roff| {
            if let Some(control) = control {
                roff.control(control, []);
            }
            roff.control("EX", []);
            for line in lines {
                roff.text([roman(line)]);
            }
            roff.control("EE", []);
        })
    }

    /// Adds SEE ALSO, sorted as in man-pages(7).
    pub fn see_also(&mut self, mut pages: Vec<(u8, String)>) -> &mut Self {
        pages.sort();
        pages.dedup();
        let last = pages.len().saturating_sub(1);
        let refer = |(at, (section, name)): (usize, (u8, String))| {
            [bold(name), roman(format!("({section}){}", if at == last { "" } else { ", " }))]
        };
        let references = pages.into_iter().enumerate().flat_map(refer).collect();
        self.section("SEE ALSO").paragraph(references)
    }

    /// Returns the normalised roff source.
    pub fn finish(&self) -> String {
        source::clean(&self.source)
    }

    fn at_heading(&self) -> bool {
        let last = self.source.lines().next_back().unwrap_or("");
        last.starts_with(".SH") || last.starts_with(".SS")
    }
}

/// Prose with code in backticks.
pub fn prose(text: &str) -> Vec<Inline> {
    vec![roman(text)]
}

/// Reference to a page.
pub fn reference(name: &str, section: u8) -> Vec<Inline> {
    vec![bold(name), roman(format!("({section})"))]
}

/// Fits shell or TOML lines to 80 columns. If any is too long, comments move to their own lines,
/// and commands continue after `|`, `&&` or `\`. Existing line breaks stay.
pub fn fit_lines(lines: &[String]) -> Result<Vec<String>> {
    if lines.iter().all(|line| fits(line)) {
        return Ok(lines.to_vec());
    }
    let mut fitted = Vec::new();
    for line in lines {
        let (code, comment) = match line.find("  #") {
            Some(at) => (line[..at].trim_end(), Some(line[at..].trim_start())),
            None => (line.as_str(), None),
        };
        let indent = &code[..code.len() - code.trim_start().len()];
        if let Some(comment) = comment {
            fitted.extend(break_line(&format!("{indent}{comment}"), &format!("{indent}# "), "")?);
        }
        let is_comment = code.trim_start().starts_with('#');
        let (next, end) =
            if is_comment { (format!("{indent}# "), "") } else { (format!("{indent}    "), " \\") };
        fitted.extend(break_line(code, &next, end)?);
    }
    Ok(fitted)
}

fn fits(line: &str) -> bool {
    line.chars().count() <= EXAMPLE_COLUMNS
}

/// Breaks a line at spaces. Continuation lines start with `next`, and broken lines end with `end`
/// unless they end in a shell operator.
fn break_line(line: &str, next: &str, end: &str) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    let mut rest = line.to_owned();
    while !fits(&rest) {
        let start = rest.len() - rest.trim_start_matches([' ', '#']).len();
        let room = EXAMPLE_COLUMNS - end.len();
        let spaces = || {
            breakable(&rest)
                .into_iter()
                .filter(|at| *at > start && rest[..*at].chars().count() <= room)
        };
        let operator =
            |at: &usize| [" |", " &&", " ||"].iter().any(|word| rest[..*at].ends_with(word));
        let after_operator = if end.is_empty() { None } else { spaces().rfind(operator) };
        let at = after_operator
            .or_else(|| spaces().next_back())
            .with_context(|| format!("no place to break the line `{rest}`"))?;
        lines.push(rest[..at].to_owned() + if after_operator.is_some() { "" } else { end });
        rest = next.to_owned() + rest[at..].trim_start();
    }
    lines.push(rest);
    Ok(lines)
}

/// Returns the positions of spaces outside quotes, or of all spaces in a comment.
fn breakable(line: &str) -> Vec<usize> {
    let comment = line.trim_start().starts_with('#');
    let mut quote = None;
    let mut found = Vec::new();
    for (at, letter) in line.char_indices() {
        match (letter, quote) {
            ('\'' | '"', None) if !comment => quote = Some(letter),
            (letter, Some(open)) if letter == open => quote = None,
            (' ', None) => found.push(at),
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fitted(text: &str) -> String {
        fit_lines(&text.lines().map(str::to_owned).collect::<Vec<_>>()).unwrap().join("\n")
    }

    #[test]
    fn short_lines_are_unchanged() {
        let text = "lvs-agent leave\nlvs-agent leave --yes          # without asking";
        assert_eq!(fitted(text), text);
    }

    #[test]
    fn comments_move_above_long_lines() {
        let text = "a\nb          # short\nlvs-agent join --timeout 300                # the seeds \
            of agent.toml; the node's keys were put back";
        let expected = "a\n# short\nb\n# the seeds of agent.toml; the node's keys were put back\n\
             lvs-agent join --timeout 300";
        assert_eq!(fitted(text), expected);
    }

    #[test]
    fn long_command_breaks_after_an_operator() {
        let text = "ssh d1 lvs-agent token create --json | jq -r .token | lvs-agent join 10.0.0.11 \
             --token-file -";
        let expected = "ssh d1 lvs-agent token create --json | jq -r .token |\n    lvs-agent join \
            10.0.0.11 --token-file -";
        assert_eq!(fitted(text), expected);
    }

    #[test]
    fn long_command_breaks_outside_quotes() {
        let text = "lvs-agent one two three four five six seven eight --text 'several words that \
            must stay one'";
        let expected = "lvs-agent one two three four five six seven eight --text \\\n    'several \
            words that must stay one'";
        assert_eq!(fitted(text), expected);
        let endless = "x".repeat(EXAMPLE_COLUMNS + 1);
        assert!(fit_lines(&[endless]).unwrap_err().to_string().contains("no place to break"));
    }

    #[test]
    fn empty_date_keeps_the_version_in_place() {
        let page =
            Page::new("lvs-agent", 8, &Stamp { date: String::new(), version: "1.2.3".to_owned() })
                .finish();
        let expected = ".TH LVS\\-AGENT 8 \"\" \"lvs\\-agent 1.2.3\" \"System Administration\"\n";
        assert!(page.starts_with(expected), "{page}");
    }
}

//! Parses a help text into paragraphs, examples, exit codes and files.

use anyhow::{Context, Result, bail};

/// A part of a help text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Part {
    Paragraph(String),
    /// Verbatim lines.
    Code(Vec<String>),
    /// A title and its indented lines.
    Titled(String, Vec<String>),
}

/// A help text, split by man page section.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Help {
    /// Prose, with any code that belongs to it.
    pub description: Vec<Part>,
    /// Each code and its meaning.
    pub exit_codes: Vec<(String, String)>,
    pub files: Vec<(String, String)>,
    /// The commands to run first, in order.
    pub first_steps: Vec<(String, String)>,
    /// Shell command lines.
    pub examples: Vec<String>,
}

impl Help {
    /// Parses a help text. Fails on a block of unknown shape.
    pub fn read(text: &str) -> Result<Self> {
        let mut help = Self::default();
        for part in parts(text)? {
            match part {
                Part::Titled(title, lines) => match title.as_str() {
                    "Example" | "Examples" => help.examples.extend(lines),
                    "Exit codes" => help.exit_codes.extend(columns(&lines)?),
                    "Files" => help.files.extend(columns(&lines)?),
                    "First steps" => help.first_steps.extend(columns(&lines)?),
                    _ => help.description.push(Part::Titled(title, lines)),
                },
                Part::Paragraph(_) | Part::Code(_) => help.description.push(part),
            }
        }
        Ok(help)
    }
}

/// Splits the text at blank lines.
fn parts(text: &str) -> Result<Vec<Part>> {
    let mut parts = Vec::new();
    for block in text.split("\n\n").filter(|block| !block.trim().is_empty()) {
        let lines: Vec<&str> = block.trim_matches('\n').lines().collect();
        let indented = |lines: &[&str]| lines.iter().all(|line| line.starts_with("  "));
        let shifted = |lines: &[&str]| lines.iter().map(|line| line[2..].to_owned()).collect();
        let title = lines[0].strip_suffix(':').filter(|title| !title.starts_with(' '));
        parts.push(match title {
            _ if indented(&lines) => Part::Code(shifted(&lines)),
            Some(title) if lines.len() > 1 && indented(&lines[1..]) => {
                Part::Titled(title.to_owned(), shifted(&lines[1..]))
            }
            _ if !lines.iter().any(|line| line.starts_with(' ')) => {
                Part::Paragraph(lines.join(" "))
            }
            _ => bail!(
                "this part of a help text is neither a paragraph nor a title with indented lines:\n\
                 {block}"
            ),
        });
    }
    Ok(parts)
}

/// Splits lines into two columns at the first double space.
fn columns(lines: &[String]) -> Result<Vec<(String, String)>> {
    let split = |line: &String| {
        let (left, right) = line
            .split_once("  ")
            .with_context(|| format!("no two columns in the help text's line `{line}`"))?;
        Ok((left.trim().to_owned(), right.trim().to_owned()))
    };
    lines.iter().map(split).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(left, right)| ((*left).to_owned(), (*right).to_owned())).collect()
    }

    #[test]
    fn help_text_is_split_into_parts() {
        let text = "Says this.\nAnd that.\n\n  [api]\n  listen = 1\n\n\
             Exit codes:\n  0   done\n  10  there are  two\n\nFiles:\n  /a  this\n\n\
             Minimal:\n  x\n    y\n\nExamples:\n  one\n  two  # 2";
        let words = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect::<Vec<_>>();
        let expected = Help {
            description: vec![
                Part::Paragraph("Says this. And that.".to_owned()),
                Part::Code(words(&["[api]", "listen = 1"])),
                Part::Titled("Minimal".to_owned(), words(&["x", "  y"])),
            ],
            exit_codes: pairs(&[("0", "done"), ("10", "there are  two")]),
            files: pairs(&[("/a", "this")]),
            first_steps: Vec::new(),
            examples: words(&["one", "two  # 2"]),
        };
        assert_eq!(Help::read(text).unwrap(), expected);
    }

    #[test]
    fn unknown_block_shape_is_an_error() {
        assert!(Help::read("one\n  two").unwrap_err().to_string().contains("neither a paragraph"));
        assert!(
            Help::read("Files:\n  /a this").unwrap_err().to_string().contains("no two columns")
        );
    }
}

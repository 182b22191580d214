//! Generates the section 5 pages from the reference documents. Each table of keys becomes a tagged
//! list.

use super::{
    markdown::{self, Block, Kind, Located, Span},
    page::{Page, Stamp, fit_lines},
    references,
};
use anyhow::{Context, Result, bail, ensure};
use lvs_model::manual::INSTALLED;
use roff::{Inline, bold, italic, roman};
use std::path::Path;

/// The columns of a table of keys.
pub const COLUMNS: [&str; 3] = ["key", "default", "description"];

/// The definition of a section 5 page.
struct Format {
    name: &'static str,
    about: &'static str,
    /// The source documents. Each after the first becomes one section.
    sources: &'static [&'static str],
    /// The file's standard path, if it has one.
    file: Option<&'static str>,
    /// An example file to include, if the document has none.
    example: Option<&'static str>,
}

const FORMATS: [Format; 2] = [
    Format {
        name: "agent.toml",
        about: "configuration of one node of an lvs-agent cluster",
        sources: &["docs/agent-config.md"],
        file: Some(lvs_config::agent::DEFAULT_FILE),
        example: None,
    },
    Format {
        name: "cluster.toml",
        about: "the VIPs, services, servers and health checks of an lvs-agent cluster",
        sources: &["docs/cluster-file.md", "docs/check-keys.md"],
        file: None,
        example: Some("examples/cluster-small-web.toml"),
    },
];

/// Returns all section 5 pages with their file names. `tree` is the workspace root; `commands` are
/// those that have pages.
pub fn pages(tree: &Path, stamp: &Stamp, commands: &[String]) -> Result<Vec<(String, String)>> {
    let render = |format: &Format| {
        let texts = format.sources.iter().map(|source| read(tree, source));
        page(tree, &texts.collect::<Result<Vec<_>>>()?, format, stamp, commands)
    };
    FORMATS.iter().map(|format| Ok((format!("{}.5", format.name), render(format)?))).collect()
}

fn read(tree: &Path, path: &str) -> Result<String> {
    std::fs::read_to_string(tree.join(path)).with_context(|| format!("cannot read {path}"))
}

fn page(
    tree: &Path,
    texts: &[String],
    format: &Format,
    stamp: &Stamp,
    commands: &[String],
) -> Result<String> {
    let mut page = Page::new(format.name, 5, stamp);
    page.section("NAME")
        .paragraph(vec![roman(format!("{} - {}", format.name, format.about))])
        .section("DESCRIPTION");
    for (nth, (source, text)) in format.sources.iter().zip(texts).enumerate() {
        let mut writer =
            Writer { source, tree, page: &mut page, section_level: if nth == 0 { 2 } else { 1 } };
        for block in markdown::read(source, text)? {
            writer.block(&block)?;
        }
    }
    if let Some(path) = format.example {
        let lines: Vec<String> = read(tree, path)?.lines().map(str::to_owned).collect();
        page.section("EXAMPLE")
            .example(&fit_lines(&lines).with_context(|| format!("{path} does not fit a page"))?);
    }
    if let Some(file) = format.file {
        page.section("FILES").paragraph(vec![italic(file)]);
    }
    let source = page.finish();
    let words = source.replace("\\-", "-").replace('\n', " ");
    let mut others = references(&words, commands);
    others.extend(FORMATS.iter().map(|other| (5, other.name.to_owned())));
    others.retain(|(_, other)| other != format.name);
    others.push((8, "lvs-agent".to_owned()));
    if words.contains("ipvsadm(8)") {
        others.push((8, "ipvsadm".to_owned()));
    }
    page.see_also(others);
    Ok(page.finish())
}

struct Writer<'a> {
    /// The source document's path.
    source: &'static str,
    tree: &'a Path,
    page: &'a mut Page,
    /// The level of the headings that become sections.
    section_level: usize,
}

impl Writer<'_> {
    fn block(&mut self, block: &Located<Block>) -> Result<()> {
        let source = self.source;
        let line = block.line;
        match &block.value {
            Block::Heading(level, _) if *level < self.section_level => {}
            Block::Heading(level, text) if *level == self.section_level => {
                self.page.section(&text.to_uppercase());
            }
            Block::Heading(_, text) => {
                self.page.subsection(text);
            }
            Block::Paragraph(spans) => {
                let text = self.inlines(spans, line)?;
                self.page.paragraph(text);
            }
            Block::List(items) => {
                for item in items {
                    let text = self.inlines(item, line)?;
                    self.page.bullet(text);
                }
            }
            Block::Code(lines) => {
                let context = || format!("{source}:{line}: this does not fit a page");
                self.page.example(&fit_lines(lines).with_context(context)?);
            }
            Block::Table(head, rows) => {
                ensure!(
                    head == &COLUMNS,
                    "{source}:{line}: the columns are not {}",
                    COLUMNS.join(", ")
                );
                for row in rows {
                    self.row(row)?;
                }
            }
        }
        Ok(())
    }

    fn row(&mut self, row: &Located<Vec<Vec<Span>>>) -> Result<()> {
        let source = self.source;
        let line = row.line;
        let [key, default, about] = row.value.as_slice() else {
            bail!("{source}:{line}: a row has {} cells", row.value.len());
        };
        let mut default = self.inlines(default, line)?;
        match default.first_mut() {
            Some(Inline::Roman(text)) if text.starts_with("required") => {
                text[..1].make_ascii_uppercase()
            }
            _ => default.insert(0, roman("Default: ")),
        }
        default.push(roman("."));
        let tag = self.inlines(key, line)?;
        let about = self.inlines(about, line)?;
        self.page.tagged(tag, vec![about, default]);
        Ok(())
    }

    fn inlines(&self, spans: &[Span], line: usize) -> Result<Vec<Inline>> {
        let source = self.source;
        let mut inlines = Vec::new();
        for span in spans {
            let text = span.text.as_str();
            match &span.kind {
                Kind::Plain => inlines.push(roman(text)),
                Kind::Code | Kind::Strong => inlines.push(bold(text)),
                Kind::Emphasis => inlines.push(italic(text)),
                Kind::Link(to) => {
                    inlines.extend(self.link(text, to).with_context(|| format!("{source}:{line}"))?)
                }
            }
        }
        Ok(inlines)
    }

    /// Renders a link as text: a document by its installed path, anything else by its URL.
    fn link(&self, text: &str, to: &str) -> Result<Vec<Inline>> {
        if to.contains("://") {
            return Ok(vec![roman(format!("{text} <{to}>"))]);
        }
        let (file, fragment) = to.split_once('#').unwrap_or((to, ""));
        if file.is_empty() {
            return Ok(vec![roman(text)]);
        }
        // The package installs docs/ in its documentation directory, and other paths below that. A
        // README.md is named by its directory.
        let (path, packaged) = match file.strip_prefix("../") {
            Some(outside) => {
                let packaged = outside
                    .strip_suffix("/README.md")
                    .map_or(outside.to_owned(), |folder| format!("{folder}/"));
                (outside.to_owned(), format!("{INSTALLED}/{packaged}"))
            }
            None => (format!("docs/{file}"), format!("{INSTALLED}/{file}")),
        };
        let is_packaged = file.ends_with(".md") || path.starts_with("examples/");
        ensure!(is_packaged, "the link to {to} does not point to a document");
        let document = read(self.tree, &path)?;
        // The text of `[security.md](security.md)` or `[examples](../examples/README.md)` only
        // repeats the path.
        let named = file.rsplit('/').take(2).any(|part| part == text);
        let mut inlines = if named { vec![] } else { vec![roman(format!("{text} ("))] };
        inlines.push(italic(packaged));
        if !fragment.is_empty() {
            let headings = markdown::headings(&document);
            let heading = headings.iter().find(|heading| markdown::anchor(heading) == fragment);
            let heading =
                heading.with_context(|| format!("{path} has no heading for #{fragment}"))?;
            inlines.push(roman(format!(", \"{heading}\"")));
        }
        if !named {
            inlines.push(roman(")"));
        }
        Ok(inlines)
    }
}

#[cfg(test)]
mod tests;

//! Generates the section 5 pages from the reference documents. Each table of keys becomes a tagged
//! list.

use super::{
    markdown::{self, Block, Kind, Located, Span},
    page::{Page, Stamp, fit_lines},
    references,
};
use anyhow::{Context, Result, bail, ensure};
use roff::{Inline, bold, italic, roman};
use std::path::Path;

/// The package's documentation directory.
const DOCUMENTS: &str = "/usr/share/doc/lvs-agent";
/// The heading of the section that has the tables of keys.
const KEYS: &str = "Keys";
const COLUMNS: [&str; 3] = ["key", "default", "description"];

/// The definition of a section 5 page.
struct Format {
    name: &'static str,
    about: &'static str,
    /// The source document.
    source: &'static str,
    /// The file's standard path, if it has one.
    file: Option<&'static str>,
    /// An example file to include, if the document has none.
    example: Option<&'static str>,
}

const FORMATS: [Format; 2] = [
    Format {
        name: "agent.toml",
        about: "configuration of one node of an lvs-agent cluster",
        source: "docs/agent-config.md",
        file: Some(lvs_model::config::agent::DEFAULT_FILE),
        example: None,
    },
    Format {
        name: "cluster.toml",
        about: "the VIPs, services, servers and health checks of an lvs-agent cluster",
        source: "docs/cluster-file.md",
        file: None,
        example: Some("examples/cluster-small-web.toml"),
    },
];

/// Returns all section 5 pages with their file names. `tree` is the workspace root; `commands` are
/// those that have pages.
pub fn pages(tree: &Path, stamp: &Stamp, commands: &[String]) -> Result<Vec<(String, String)>> {
    let render = |format: &Format| page(tree, &read(tree, format.source)?, format, stamp, commands);
    FORMATS.iter().map(|format| Ok((format!("{}.5", format.name), render(format)?))).collect()
}

fn read(tree: &Path, path: &str) -> Result<String> {
    std::fs::read_to_string(tree.join(path)).with_context(|| format!("cannot read {path}"))
}

fn page(
    tree: &Path,
    text: &str,
    format: &Format,
    stamp: &Stamp,
    commands: &[String],
) -> Result<String> {
    let blocks = markdown::read(format.source, text)?;
    let mut page = Page::new(format.name, 5, stamp);
    page.section("NAME")
        .paragraph(vec![roman(format!("{} - {}", format.name, format.about))])
        .section("DESCRIPTION");
    let mut writer = Writer {
        source: format.source,
        tree,
        page: &mut page,
        part: Part::Description,
        table_due: None,
        tables: 0,
    };
    let is_keys =
        |block: &Located<Block>| matches!(&block.value, Block::Heading(2, text) if text == KEYS);
    ensure!(blocks.iter().any(is_keys), "{} has no section `## {KEYS}`", format.source);
    // The first block is the document's title.
    for block in blocks.iter().skip(1) {
        writer.block(block)?;
    }
    writer.finish()?;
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

/// The current section of the page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Part {
    Description,
    Keys,
    Example,
    Notes,
    /// A section of the document other than the keys.
    Other,
}

struct Writer<'a> {
    /// The source document's path.
    source: &'static str,
    tree: &'a Path,
    page: &'a mut Page,
    part: Part,
    /// The line that named a TOML table whose keys must come next.
    table_due: Option<usize>,
    tables: usize,
}

impl Writer<'_> {
    fn block(&mut self, block: &Located<Block>) -> Result<()> {
        let source = self.source;
        let line = block.line;
        if let (Some(due), false) =
            (self.table_due, matches!(block.value, Block::Table(..) | Block::Paragraph(_)))
        {
            bail!("{source}:{due}: no table of keys follows");
        }
        match &block.value {
            Block::Heading(2, text) if text == KEYS => self.part = Part::Description,
            Block::Heading(2, text) => {
                self.part = Part::Other;
                self.page.section(&text.to_uppercase());
            }
            Block::Heading(_, text) => {
                self.page.subsection(text);
            }
            Block::Paragraph(spans) => return self.paragraph(spans, line),
            Block::List(items) => {
                for item in items {
                    let text = self.inlines(item, line)?;
                    self.page.bullet(text);
                }
            }
            Block::Code(lines) => {
                self.enter(Part::Example, "EXAMPLE");
                self.page.example(
                    &fit_lines(lines)
                        .with_context(|| format!("{source}:{line}: this does not fit a page"))?,
                );
            }
            Block::Table(head, rows) => {
                ensure!(
                    head == &COLUMNS,
                    "{source}:{line}: the columns are not {}",
                    COLUMNS.join(", ")
                );
                self.enter(Part::Keys, "KEYS");
                (self.table_due, self.tables) = (None, self.tables + 1);
                for row in rows {
                    self.row(row)?;
                }
            }
        }
        Ok(())
    }

    fn finish(&self) -> Result<()> {
        let source = self.source;
        if let Some(due) = self.table_due {
            bail!("{source}:{due}: no table of keys follows");
        }
        ensure!(self.tables > 0, "{source}: the section `## {KEYS}` has no table");
        Ok(())
    }

    fn enter(&mut self, part: Part, title: &str) {
        if self.part != part && self.part != Part::Other {
            self.part = part;
            self.page.section(title);
        }
    }

    /// A paragraph that starts with **`[[name]]`** introduces that TOML table. Any other paragraph
    /// after the keys is a note.
    fn paragraph(&mut self, spans: &[Span], line: usize) -> Result<()> {
        let source = self.source;
        let (head, rest) = match spans {
            [head, rest @ ..] if head.kind == Kind::StrongCode => (head, rest),
            _ => {
                ensure!(self.table_due.is_none(), "{source}:{line}: a table of keys is due here");
                if self.part != Part::Description {
                    self.enter(Part::Notes, "NOTES");
                }
                let text = self.inlines(spans, line)?;
                self.page.paragraph(text);
                return Ok(());
            }
        };
        ensure!(self.table_due.is_none(), "{source}:{line}: a table of keys is due here");
        self.enter(Part::Keys, "KEYS");
        self.page.subsection(&head.text);
        self.table_due = Some(line);
        let mut rest = rest.to_vec();
        if let Some(first) = rest.first_mut() {
            first.text = first.text.trim_start_matches([':', ' ']).to_owned();
        }
        if !rest.is_empty() {
            let text = self.inlines(&sentence(&rest), line)?;
            self.page.paragraph(text);
        }
        Ok(())
    }

    fn row(&mut self, row: &Located<Vec<Vec<Span>>>) -> Result<()> {
        let source = self.source;
        let line = row.line;
        let [key, default, what] = row.value.as_slice() else {
            bail!("{source}:{line}: a row has {} cells", row.value.len());
        };
        ensure!(
            key.iter().any(|span| span.kind == Kind::Code),
            "{source}:{line}: a row without a key"
        );
        ensure!(
            !default.is_empty() && !what.is_empty(),
            "{source}:{line}: a row with an empty cell"
        );
        let tag = self.inlines(key, line)?;
        let what = self.inlines(&sentence(what), line)?;
        let default = self.inlines(&sentence(&default_of(key, default)), line)?;
        self.page.tagged(tag, vec![what, default]);
        Ok(())
    }

    fn inlines(&self, spans: &[Span], line: usize) -> Result<Vec<Inline>> {
        let source = self.source;
        let mut inlines = Vec::new();
        for span in spans {
            let text = span.text.as_str();
            match &span.kind {
                Kind::Plain => inlines.push(roman(text)),
                Kind::Code | Kind::Strong | Kind::StrongCode => inlines.push(bold(text)),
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
                (outside.to_owned(), format!("{DOCUMENTS}/{packaged}"))
            }
            None => (format!("docs/{file}"), format!("{DOCUMENTS}/{file}")),
        };
        ensure!(file.ends_with(".md"), "the link to {to} does not point to a document");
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

/// Renders the default as a sentence, per key if the cell lists one for each.
fn default_of(key: &[Span], default: &[Span]) -> Vec<Span> {
    let plain = |text: &str| Span { text: text.to_owned(), kind: Kind::Plain };
    let required =
        |spans: &[Span]| matches!(spans.first(), Some(span) if span.text.starts_with("required"));
    let (keys, defaults) = (listed(key), listed(default));
    if keys.len() < 2 || keys.len() != defaults.len() {
        let word = if required(default) { vec![] } else { vec![plain("Default: ")] };
        return [word, default.to_vec()].concat();
    }
    let mut spans = Vec::new();
    for (at, (key, default)) in keys.into_iter().zip(defaults).enumerate() {
        if at > 0 {
            spans.push(plain("; "));
        }
        let word = if required(&default) { "is " } else { "defaults to " };
        spans.extend(key);
        spans.push(plain(&format!(" {word}")));
        spans.extend(default);
    }
    spans
}

/// Splits a cell at commas outside code.
fn listed(cell: &[Span]) -> Vec<Vec<Span>> {
    let mut items = vec![Vec::new()];
    for span in cell {
        if span.kind != Kind::Plain {
            items.last_mut().expect("starts with one item").push(span.clone());
            continue;
        }
        for (at, piece) in span.text.split(", ").enumerate() {
            if at > 0 {
                items.push(Vec::new());
            }
            if !piece.is_empty() {
                items
                    .last_mut()
                    .expect("starts with one item")
                    .push(Span { text: piece.to_owned(), kind: Kind::Plain });
            }
        }
    }
    items
}

/// Capitalises the spans and ends them with a full stop.
fn sentence(spans: &[Span]) -> Vec<Span> {
    let mut spans = spans.to_vec();
    if let Some(first) =
        spans.first_mut().filter(|first| matches!(first.kind, Kind::Plain | Kind::Strong))
    {
        let mut letters = first.text.chars();
        first.text = letters
            .next()
            .map_or(String::new(), |letter| letter.to_uppercase().chain(letters).collect());
    }
    if spans
        .last()
        .is_some_and(|last| last.kind != Kind::Plain || !last.text.ends_with(['.', '!', '?']))
    {
        spans.push(Span { text: ".".to_owned(), kind: Kind::Plain });
    }
    spans
}

#[cfg(test)]
mod tests;

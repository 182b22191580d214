//! Reads the manual's pages and their code blocks.

use lvs_base::io::scratch::repository_root;
use std::fs;

/// A fenced code block.
pub struct Block {
    /// `page:line` of the opening fence.
    pub position: String,
    pub language: String,
    /// The last non-empty line before the block.
    pub preceding_line: String,
    /// The content, without the indentation of an enclosing list.
    pub text: String,
}

/// Reads a file by its path from the repository root.
pub fn read(path: &str) -> String {
    fs::read_to_string(repository_root().join(path))
        .unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The READMEs and the user pages.
pub fn user_pages() -> Vec<String> {
    let mut pages = Vec::new();
    for (folder, prefix) in [("", "README"), ("examples/", "README"), ("docs/", "")] {
        for entry in fs::read_dir(repository_root().join(folder)).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            if name.starts_with(prefix) && name.ends_with(".md") {
                pages.push(format!("{folder}{name}"));
            }
        }
    }
    pages.sort();
    pages
}

pub fn blocks_of(page: &str) -> Vec<Block> {
    let text = read(page);
    let mut lines = text.lines().zip(1..);
    let mut blocks = Vec::new();
    let mut preceding_line = "";
    while let Some((line, number)) = lines.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let indent = &line[..line.len() - line.trim_start().len()];
            let content = lines.by_ref().take_while(|(line, _)| line.trim() != "```");
            let content = content.map(|(line, _)| line.trim_prefix(indent));
            blocks.push(Block {
                position: format!("{page}:{number}"),
                language: language.to_owned(),
                preceding_line: preceding_line.trim().to_owned(),
                text: content.flat_map(|line| [line, "\n"]).collect(),
            });
        }
        if !line.trim().is_empty() {
            preceding_line = line;
        }
    }
    blocks
}

/// The blocks of all user pages in one language.
pub fn blocks(language: &str) -> Vec<Block> {
    let all = user_pages().into_iter().flat_map(|page| blocks_of(&page));
    let blocks: Vec<Block> = all.filter(|block| block.language == language).collect();
    assert!(!blocks.is_empty(), "the manual has no {language} blocks");
    blocks
}

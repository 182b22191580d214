//! Links to the manual that a release has shipped keep working.

use crate::{assert_none, pages};
use lvs_base::io::scratch::repository_root;
use std::{fs, path::Path};

const LIST: &str = "tests/manual/shipped-links.txt";

/// Each link, with the words that its page must have.
fn listed(list: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = list.lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| line.split_once(' ').unwrap_or((line, "")))
}

/// The links in the files below `path`, except in documents, tests and Rust's comments.
fn links_below(path: &Path) -> Vec<String> {
    let name = path.file_name().unwrap().to_string_lossy();
    if name.starts_with("tests") || name.ends_with(".md") {
        return Vec::new();
    }
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flat_map(|entry| links_below(&entry.unwrap().path())).collect();
    }
    let text = fs::read_to_string(path).unwrap_or_default();
    let lines = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    let ends_word = |character: char| !character.is_alphanumeric() && !"/.#_-".contains(character);
    let words = lines.flat_map(|line| line.split(ends_word)).filter(|word| word.contains(".md"));
    let links =
        words.filter_map(|word| word.split_once("docs/").or(word.split_once("doc/lvs-agent/")));
    links.map(|(_, link)| link.trim_end_matches('.').to_owned()).collect()
}

#[test]
fn shipped_links_resolve() {
    let mut problems = Vec::new();
    for (link, words) in listed(&pages::read(LIST)) {
        let (page, anchor) = link.split_once('#').unwrap_or((link, ""));
        let text = pages::read(&format!("docs/{page}"));
        let is_target = |line: &str| {
            let title = line.strip_prefix('#').map(|rest| rest.trim_start_matches('#').trim());
            title.is_some_and(|title| title.to_lowercase().replace(' ', "-") == anchor)
        };
        if !anchor.is_empty() && !text.lines().any(is_target) {
            problems.push(format!("{link}: the heading is gone"));
        }
        if !text.contains(words) {
            problems.push(format!("{link}: its readers look for `{words}`"));
        }
    }
    assert_none(problems);
}

#[test]
fn links_of_this_version_are_listed() {
    let shipped =
        ["src", "examples", "scripts/packaging/debian", "scripts/packaging", "scripts/install"];
    let mut links = shipped.map(|path| links_below(&repository_root().join(path))).concat();
    assert!(links.len() > 20, "{links:?}");
    let list = pages::read(LIST);
    links.retain(|link| !listed(&list).any(|(listed, _)| listed == link));
    assert_none(links.iter().map(|link| format!("add {link} to {LIST}")).collect());
}

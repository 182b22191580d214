//! Checks that links, paths and names in documents, and documents named in code, exist, and that
//! the table of contents lists every page.

use crate::source::Source;

const CONTENTS: &str = "docs/SUMMARY.md";

pub struct Tree<'a> {
    /// Every Markdown file.
    pub documents: &'a [Source],
    /// Rust code, scripts and configuration files.
    pub code: &'a [Source],
    /// The names of the scenarios.
    pub scenarios: &'a [&'a str],
    /// Returns true if a path, relative to the root, is a file or folder.
    pub exists: &'a dyn Fn(&str) -> bool,
}

pub fn check(tree: &Tree<'_>) -> Vec<String> {
    let mut violations = Vec::new();
    for Source { path, text } in tree.documents {
        let text = without_code_blocks(text);
        let mut report = |problem: String| violations.push(format!("{path}: {problem}"));
        for link in links(&text).filter(|link| !link_resolves(tree, path, link)) {
            report(format!("broken link to {link}"));
        }
        // A path may be relative to the root, to the document or to the lab.
        let bases = ["", path, "cluster-tests/README.md"];
        for span in code_spans(&text).filter(|span| is_path(span)) {
            if !bases.iter().any(|base| (tree.exists)(&join(base, span))) {
                report(format!("{span} does not exist"));
            }
        }
        if path.starts_with("docs/internals/") {
            for name in code_spans(&text).filter(|span| is_identifier(span)) {
                if !tree.code.iter().any(|source| source.text.contains(name)) {
                    report(format!("{name} does not occur in the code"));
                }
            }
        }
        for name in scenarios(&text) {
            if !tree.scenarios.contains(&name) {
                report(format!("scenario {name} does not exist"));
            }
        }
    }
    // Recorded releases name the pages of their time, and this check's own tests name broken ones.
    let is_exempt =
        |path: &str| path.starts_with("cluster-tests/releases/") || path.contains("/tidy/");
    for Source { path, text } in tree.code.iter().filter(|source| !is_exempt(&source.path)) {
        let broken = pages_named(text).filter(|page| !link_resolves(tree, "", page));
        violations.extend(broken.map(|page| format!("{path}: broken link to {page}")));
    }
    violations
}

/// Checks that the table of contents lists every page.
fn check_contents(documents: &[Source], contents: &str) -> Vec<String> {
    let mut violations = Vec::new();
    for Source { path, .. } in documents {
        let Some(page) = path.strip_prefix("docs/") else { continue };
        if path != CONTENTS && !links(contents).any(|link| link == page) {
            violations.push(format!("{path} is missing from {CONTENTS}"));
        }
    }
    violations
}

fn without_code_blocks(text: &str) -> String {
    let mut inside = false;
    let outside = text.lines().filter(|line| {
        let is_fence = line.trim_start().starts_with("```");
        inside ^= is_fence;
        !inside && !is_fence
    });
    outside.collect::<Vec<_>>().join("\n")
}

fn links(text: &str) -> impl Iterator<Item = &str> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split_once(')'));
    targets.map(|(target, _)| target).filter(|target| !target.contains("://"))
}

/// Lists the pages of the manual that comments and messages refer to.
fn pages_named(code: &str) -> impl Iterator<Item = &str> {
    let words =
        code.split(|character: char| !character.is_alphanumeric() && !"/.#_-".contains(character));
    words
        .filter(|word| word.starts_with("docs/") && word.contains(".md"))
        .map(|word| word.trim_end_matches('.'))
}

fn link_resolves(tree: &Tree<'_>, from: &str, link: &str) -> bool {
    let (path, anchor) =
        link.split_once('#').map_or((link, None), |(path, anchor)| (path, Some(anchor)));
    let target = if path.is_empty() { from.to_owned() } else { join(from, path) };
    let Some(anchor) = anchor else { return (tree.exists)(&target) };
    let document = tree.documents.iter().find(|document| document.path == target);
    document.is_some_and(|document| anchors(&document.text).any(|heading| heading == anchor))
}

/// Resolves `path` relative to the folder of the file `from`.
fn join(from: &str, path: &str) -> String {
    let mut segments: Vec<&str> = from.split('/').collect();
    segments.pop();
    for segment in path.split('/').filter(|segment| !segment.is_empty()) {
        if segment == ".." {
            segments.pop();
        } else {
            segments.push(segment);
        }
    }
    segments.join("/")
}

/// Lists the anchors of a document's headings, as GitHub derives them.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    text.lines().filter(|line| line.starts_with('#')).map(|line| {
        let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title
            .chars()
            .filter(|character| character.is_alphanumeric() || "_-".contains(*character))
            .collect()
    })
}

fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Returns true for a path in the repository that has no placeholder.
fn is_path(span: &str) -> bool {
    let folders = ["src/", "docs/", "examples/", "scripts/", "cluster-tests/"];
    let has_placeholder = span.contains([' ', '*', '…']) || span.contains(char::is_uppercase);
    folders.iter().any(|folder| span.starts_with(folder)) && !has_placeholder
}

/// Returns true for a snake-case name of three or more words, such as a test or a setting.
fn is_identifier(span: &str) -> bool {
    span.matches('_').count() >= 2
        && span.chars().all(|character| matches!(character, 'a'..='z' | '0'..='9' | '_'))
}

fn scenarios(text: &str) -> impl Iterator<Item = &str> {
    let mentions =
        ["scenario `", "scenario\n`"].into_iter().flat_map(|prefix| text.split(prefix).skip(1));
    mentions.filter_map(|rest| rest.split('`').next())
}

#[test]
fn broken_references_are_reported() {
    let violations = |text: &str, code: &str| {
        let documents =
            [Source::new("docs/internals/a.md", text), Source::new("README.md", "# Try it: two\n")];
        let files = ["README.md", "docs/internals/a.md", "cluster-tests/job-tests.sh"];
        let code = [Source::new("src/a/lib.rs", code)];
        let exists = |path: &str| files.contains(&path);
        check(&Tree { documents: &documents, code: &code, scenarios: &["leave"], exists: &exists })
            .len()
    };
    for (text, expected) in [
        ("[a](../../README.md), [b](../../README.md#try-it-two), [c](https://example.org/x)", 0),
        ("[a](../README.md)", 1),
        ("[a](../../README.md#try-it)", 1),
        ("# Here\n[a](#here) [b](#there)", 1),
        ("the test `it_is_so`; the scenario\n`leave`", 0),
        ("the tests `it_is_so` and `it_was_so`", 1),
        ("the scenario `arrive`", 1),
        ("`cluster-tests/job-tests.sh`, `src/NAME.rs`, `scripts/fuzz x`, `elsewhere/x`", 0),
        ("in `src/gone.rs`", 1),
        ("```\n[a](nowhere)\n```", 0),
    ] {
        assert_eq!(violations(text, "fn it_is_so() {}"), expected, "{text}");
    }
    assert_eq!(violations("# Here", "// See docs/internals/a.md#here and docs/internals/a.md."), 0);
    assert_eq!(violations("# Here", "// See docs/internals/a.md#there or docs/gone.md."), 2);
}

#[test]
fn pages_are_listed() {
    crate::assert_none(check_contents(&crate::sources(".md"), &crate::read(CONTENTS)));
}

#[test]
fn unlisted_pages_are_reported() {
    let contents = "# Summary\n# Start\n- [A](a.md)\n";
    for (path, expected) in [("docs/a.md", 0), ("docs/b.md", 1), (CONTENTS, 0), ("README.md", 0)] {
        assert_eq!(check_contents(&[Source::new(path, "")], contents).len(), expected, "{path}");
    }
}

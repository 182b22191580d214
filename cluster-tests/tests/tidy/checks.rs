//! Refuses shell code that keeps a scenario's checks from failing.

use crate::source::Source;

/// The library that sets the EXIT trap, and the demo, which prints its own result.
const MAY_TRAP: [&str; 2] = ["cluster-tests/lib.sh", "cluster-tests/demo/"];
/// The folders whose scripts use that library.
const FOLDERS: [&str; 4] =
    ["cluster-tests/scenarios/", "cluster-tests/lib", "cluster-tests/demo/", "cluster-tests/vm/"];
/// Words that may precede the name of a command.
const KEYWORDS: [&str; 8] = ["{", "!", "if", "then", "elif", "else", "while", "do"];

pub fn check(source: &Source) -> Vec<String> {
    let is_in = |paths: &[&str]| paths.iter().any(|path| source.path.starts_with(path));
    let mut violations = Vec::new();
    if !is_in(&FOLDERS) {
        return violations;
    }
    let mut start = 0;
    for (number, line) in (1..).zip(source.text.split_inclusive('\n')) {
        let rest = &source.text[start..];
        start += line.len();
        if !["expect", "refused", "trap"].iter().any(|word| line.contains(word)) {
            continue;
        }
        for command in outline(rest).split_inclusive([';', '&', '|']) {
            let advice = match name(command) {
                "expect" | "expect_eq" | "expect_le" | "expect_ge" | "refused"
                    if command.ends_with(['&', '|']) =>
                {
                    "the check ends at `&&`, `||`, `|` or `&`: use a function, or two checks"
                }
                "trap" if names_exit(command) && !is_in(&MAY_TRAP) => {
                    "this trap replaces `finish`: use `at_exit`"
                }
                _ => continue,
            };
            violations.push(format!("{}:{number}: {advice}", source.path));
        }
    }
    violations
}

/// Skips keywords, assignments, and the head of a function or of a `case` branch.
fn name(command: &str) -> &str {
    let is_prefix = |word: &str| KEYWORDS.contains(&word) || word.contains(['=', ')']);
    command.split_whitespace().find(|word| !is_prefix(word)).unwrap_or("")
}

fn names_exit(trap: &str) -> bool {
    trap.split([' ', ';']).any(|word| word.eq_ignore_ascii_case("exit") || word == "0")
}

/// Returns the first logical line, without its comment and whatever is quoted or in parentheses.
fn outline(text: &str) -> String {
    let mut outline = String::new();
    let mut open = Vec::new();
    let mut previous = ' ';
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match (open.last(), letter) {
            (Some('\''), '\'') | (Some('"'), '"') | (Some('('), ')') => _ = open.pop(),
            (Some('\''), _) => {}
            (_, '\\') => _ = letters.next(),
            (Some('"'), '(') if previous == '$' => open.push(letter),
            (Some('"'), _) => {}
            (_, '\'' | '"' | '(') => open.push(letter),
            (None, '\n') => break,
            (None, '#') if previous == ' ' => break,
            _ => {}
        }
        if open.is_empty() {
            outline.push(letter);
        }
        previous = letter;
    }
    outline.replace(">&", ">").replace("&>", ">").replace("<&", "<")
}

#[test]
fn discarded_commands_and_exit_traps_are_reported() {
    for (text, expected) in [
        (r#"expect "start, twice" six start && six start"#, 1),
        ("f() { POLL=1 expect it a || b; }", 1),
        ("for n in 1 2; do expect it a | grep b; done", 1),
        ("a && refused it 'b\nc' \\\n  d && e", 1),
        (r#"expect_eq "it's" "$(a "b")" 1 && c"#, 1),
        ("a && expect it b 2>&1; c && d", 0),
        ("expect it eval 'a && b' # c && d", 0),
        (r#"expect_eq it "$(a "b | \"c" && d)" $((1 && 2))"#, 0),
        ("expect it a\nb && c", 0),
        ("trap 'cleanup; finish' EXIT", 1),
        ("a && trap cleanup 0 INT", 1),
        ("trap - EXIT", 1),
        ("trap 'exit 0' TERM", 0),
    ] {
        let source = Source::new("cluster-tests/scenarios/bgp/a.sh", text);
        assert_eq!(check(&source).len(), expected, "{text}");
    }
}

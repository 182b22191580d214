//! Writes Markdown. Each block ends with an empty line.

const WIDTH: usize = 100;

/// Empty without rows.
pub fn table<const N: usize>(
    columns: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let line = |cells: [String; N]| {
        format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
    };
    let rows: String = rows.into_iter().map(line).collect();
    if rows.is_empty() {
        return rows;
    }
    format!("| {} |\n|{}\n{rows}\n", columns.join(" | "), "---|".repeat(N))
}

/// Wraps the text, but not before a word that could start a list or another block.
pub fn paragraph(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        let may_start =
            word.starts_with(|first: char| first.is_alphabetic() || "`[(".contains(first));
        match lines.last_mut() {
            Some(line) if !may_start || line.len() + word.len() < WIDTH => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    if lines.is_empty() { String::new() } else { lines.join("\n") + "\n\n" }
}

pub fn fenced(language: &str, lines: &[String]) -> String {
    format!("```{language}\n{}\n```\n\n", lines.join("\n"))
}

/// Lists names as code.
pub fn names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

/// Escapes a help text, whose only markup is code in backticks.
pub fn escaped(help: &str) -> String {
    let mut text = String::new();
    let mut is_code = false;
    for character in help.replace('\n', " ").chars() {
        is_code ^= character == '`';
        if !is_code && "\\<*".contains(character) {
            text.push('\\');
        }
        text.push(character);
    }
    text
}

#[test]
fn text_does_not_turn_into_markup() {
    assert_eq!(escaped("<a> *\n`<a> *`"), "\\<a> \\* `<a> *`");
    assert_eq!(table(["a"], [["b|c".to_owned()]]), "| a |\n|---|\n| b\\|c |\n\n");
    let full = "x".repeat(WIDTH);
    assert_eq!(paragraph(&format!("{full} - a")), format!("{full} -\na\n\n"));
}

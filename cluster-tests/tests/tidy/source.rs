//! A text file of the repository, and which of its lines are test code.

pub struct Source {
    /// Relative to the repository's root.
    pub path: String,
    pub text: String,
}

/// A line of Rust without its comment.
pub struct Line<'a> {
    pub number: usize,
    pub code: &'a str,
    pub is_test: bool,
}

impl Source {
    pub fn new(path: &str, text: &str) -> Self {
        Self { path: path.to_owned(), text: text.to_owned() }
    }

    pub fn is_test_file(&self) -> bool {
        self.path.ends_with("tests.rs") || self.path.split('/').any(|folder| folder == "tests")
    }

    /// Marks each item under `#[cfg(test)]` as test code. Relies on rustfmt: an item ends on the
    /// first line at its own indentation that ends with `;`, `,` or `}`.
    pub fn lines(&self) -> Vec<Line<'_>> {
        let is_test_file = self.is_test_file();
        let mut test_item_indent = None;
        let mut lines = Vec::new();
        for (index, line) in self.text.lines().enumerate() {
            let code = line.split_once("//").map_or(line, |(code, _)| code).trim_end();
            let indent = code.len() - code.trim_start().len();
            if code.trim_start() == "#[cfg(test)]" {
                test_item_indent.get_or_insert(indent);
            }
            lines.push(Line {
                number: index + 1,
                code,
                is_test: is_test_file || test_item_indent.is_some(),
            });
            let ends_item = code.ends_with([';', ',', '}']);
            // Multi-line string literals in a test module may start in its column.
            let is_literal =
                indent == 0 && !code.starts_with(['}', ')', ']']) && code.contains(" = ");
            if test_item_indent == Some(indent) && ends_item && !is_literal {
                test_item_indent = None;
            }
        }
        lines
    }

    /// The file without comments and test code.
    pub fn production_code(&self) -> String {
        let lines = self.lines().into_iter().filter(|line| !line.is_test);
        lines.map(|line| line.code).collect::<Vec<_>>().join("\n")
    }
}

#[test]
fn code_after_a_test_item_is_production_code() {
    let text = "#[cfg(test)]\nmod fixture;\nimpl A {\n    #[cfg(test)]\n    fn b() {\n        c();\n    }\n    \
                fn d() {} // e\n}\n#[cfg(test)]\nmod tests {\n    fn f() {}\n}\nfn g() {}";
    assert_eq!(
        Source::new("src/a/b.rs", text).production_code(),
        "impl A {\n    fn d() {}\n}\nfn g() {}"
    );
    assert_eq!(Source::new("src/a/b/tests.rs", text).production_code(), "");
}

//! The order in which views list names.

use std::cmp::Ordering;

/// Compares names with their numbers by value, so that `app2` comes before `app10`.
pub fn by_name(left: &str, right: &str) -> Ordering {
    parts(left).cmp(parts(right)).then_with(|| left.cmp(right))
}

/// Splits a name into text and numbers. A number compares by its length, and then by its digits.
fn parts(name: &str) -> impl Iterator<Item = (usize, &[u8])> {
    name.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()).map(|part| {
        if !part[0].is_ascii_digit() {
            return (usize::MAX, part);
        }
        let digits = &part[part.iter().take_while(|digit| **digit == b'0').count()..];
        (digits.len(), digits)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_names_sort_by_value() {
        let long = format!("app{}", "9".repeat(60));
        let sorted = ["9a", "api", "app", "app02", "app2", "app2-b", "app10", &long, "db1"];
        let mut names = sorted;
        names.reverse();
        names.sort_by(|a, b| by_name(a, b));
        assert_eq!(names, sorted);
    }
}

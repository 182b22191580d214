//! Decodes single TOML values, accepting every unambiguous spelling.

use lvs_base::text::characters::Suspect;
use std::ops::RangeInclusive;
use toml::{Spanned, de::DeValue};

/// A decoded value, or an error message.
pub(crate) type Decoded<T> = Result<T, String>;

/// Decodes a string with `read`. Numbers are passed as their digits.
///
/// If `read` rejects the string, it is retried trimmed, and a single word also in lower case. An
/// accepted string is never changed, so free text keeps its case and a valid file never changes its
/// meaning.
pub(crate) fn text<T>(read: impl Fn(&str) -> Decoded<T>) -> impl Fn(&DeValue<'_>) -> Decoded<T> {
    move |value| match value {
        DeValue::String(text) => read(text).or_else(|why| {
            let trimmed = text.trim_matches(' ');
            let retried =
                if is_word(trimmed) { trimmed.to_ascii_lowercase() } else { trimmed.to_owned() };
            let again = if retried == **text {
                None
            } else {
                read(trimmed).or_else(|_| read(&retried)).ok()
            };
            again.ok_or_else(|| with_suspect(why, text))
        }),
        DeValue::Integer(number) => read(&number.to_string()),
        DeValue::Float(number) => read(number.as_str()),
        other => Err(expected("a string", other)),
    }
}

/// Case matters in other texts, such as the regular expression `\Z` and the duration `1M`.
fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
}

/// Appends a hint if the rejected text contains an invisible or look-alike character.
pub(crate) fn with_suspect(why: String, text: &str) -> String {
    match Suspect::find(text) {
        Some((_, suspect)) => format!("{why}; it contains {suspect}"),
        None => why,
    }
}

/// Decodes a string with the type's `FromStr`.
pub(crate) fn parsed<T: std::str::FromStr<Err: std::fmt::Display>>(
    value: &DeValue<'_>,
) -> Decoded<T> {
    text(|text| text.parse().map_err(|why: T::Err| why.to_string()))(value)
}

/// Decodes `true` or `false`, and the words and digits that other tools use for them.
pub(crate) fn boolean(value: &DeValue<'_>) -> Decoded<bool> {
    let word = |word: &str| match word {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(expected("true or false", value)),
    };
    match value {
        DeValue::Boolean(on) => Ok(*on),
        DeValue::String(_) | DeValue::Integer(_) => text(word)(value),
        other => Err(expected("true or false", other)),
    }
}

/// Decodes an integer within `range`, quoted or not.
pub(crate) fn integer<T: TryFrom<i64>>(
    range: RangeInclusive<i64>,
) -> impl Fn(&DeValue<'_>) -> Decoded<T> {
    move |value| {
        let number = match value {
            DeValue::Integer(number) => number.clone(),
            // TOML's grammar rejects a leading zero, which some tools read as octal.
            DeValue::String(text) if text.len() <= MAX_QUOTED_CHARS => {
                match DeValue::parse(text.trim_matches(' ')).map(Spanned::into_inner) {
                    Ok(DeValue::Integer(number)) => number,
                    _ => {
                        return Err(with_suspect(
                            format!("expected a number, found `{text}`"),
                            text,
                        ));
                    }
                }
            }
            other => return Err(expected("a number", other)),
        };
        i64::from_str_radix(number.as_str(), number.radix())
            .ok()
            .filter(|number| range.contains(number))
            .and_then(|number| T::try_from(number).ok())
            .ok_or_else(|| {
                format!(
                    "{} is out of range: use {} to {}",
                    clip(&number.to_string()),
                    range.start(),
                    range.end()
                )
            })
    }
}

/// Maximum characters of user input quoted in a message.
const MAX_QUOTED_CHARS: usize = 80;

/// Truncates user input for a message.
pub(crate) fn clip(text: &str) -> String {
    match text.char_indices().nth(MAX_QUOTED_CHARS) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.to_owned(),
    }
}

/// The most similar known word, ignoring case, if any is close enough.
pub fn closest<'w>(word: &str, known: impl Iterator<Item = &'w str>) -> Option<&'w str> {
    // The edit distance needs memory proportional to the product of the lengths.
    let word = clip(word).to_ascii_lowercase();
    known
        .map(|candidate| {
            (strsim::damerau_levenshtein(&word, &candidate.to_ascii_lowercase()), candidate)
        })
        .filter(|(distance, candidate)| *distance <= 1 + candidate.chars().count() / 4)
        .min()
        .map(|(_, candidate)| candidate)
}

pub(super) fn expected(what: &str, found: &DeValue<'_>) -> String {
    let kind = match found {
        DeValue::String(_) => "a string",
        DeValue::Integer(_) => "a number",
        DeValue::Float(_) => "a floating-point number",
        DeValue::Boolean(_) => "a boolean",
        DeValue::Datetime(_) => "a date",
        DeValue::Array(_) => "a list",
        DeValue::Table(_) => "a table",
    };
    format!("expected {what}, found {kind}")
}

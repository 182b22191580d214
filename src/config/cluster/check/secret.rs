//! Values that may be credentials: written inline, or as `{ file = "name" }`.

use crate::document::{Decoded, parsed, text};
use lvs_model::check::{secret::REDACTED, secret_file::SecretFile};
use toml::de::DeValue;

/// An inline value, or the file on each observer that holds it.
pub(super) enum SecretSource<T> {
    Inline(T),
    File(SecretFile),
}

/// Decodes a file reference, or a string using `read`, whose errors must not quote the value.
pub(super) fn inline_or_file<T>(
    read: impl Fn(&str) -> Decoded<T>,
) -> impl Fn(&DeValue<'_>) -> Decoded<SecretSource<T>> {
    move |value| match value {
        DeValue::Table(table) => match table.get("file").filter(|_| table.len() == 1) {
            Some(name) => parsed(name.get_ref()).map(SecretSource::File),
            None => Err("expected a string, or { file = \"name\" }".to_owned()),
        },
        _ => text(|text| unredacted(text).and_then(&read))(value).map(SecretSource::Inline),
    }
}

/// Refuses a value from a redacted export, which would replace the real credential.
pub(in crate::cluster) fn unredacted(text: &str) -> Decoded<&str> {
    if text.contains(REDACTED) {
        return Err(format!(
            "{REDACTED} is a placeholder for a hidden value: write the real value, or export as \
             an administrator"
        ));
    }
    Ok(text)
}

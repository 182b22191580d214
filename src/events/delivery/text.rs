//! Formats the text of messages. Pure.

use lvs_model::Event;

/// Returns one line that names the subject, for receivers that show only the text.
pub(super) fn headline(subject: &str, text: &str) -> String {
    unless_named(subject, text, format!("{subject}: {text}"))
}

/// The [`headline`] of an event.
pub(super) fn event_headline(event: &Event) -> String {
    unless_named(&event.subject, &event.text, event.headline())
}

/// Returns `with_subject`, unless `text` starts with the subject by itself.
fn unless_named(subject: &str, text: &str, with_subject: String) -> String {
    let has_subject = text.split(' ').take(2).any(|word| word.trim_end_matches(':') == subject);
    let line = if has_subject { text.to_owned() } else { with_subject };
    line.replace(char::is_control, " ")
}

/// Truncates `text` to `max_bytes`, ending it with an ellipsis.
pub(super) fn clipped(text: &str, max_bytes: usize) -> String {
    if text.len() <= max_bytes {
        return text.to_owned();
    }
    format!("{}...", &text[..text.floor_char_boundary(max_bytes - 3)])
}

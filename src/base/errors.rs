//! Formats an error and its causes as one line.

/// Formats an error with its source chain: `error: cause: root cause`.
pub fn with_sources(error: &dyn std::error::Error) -> String {
    std::iter::successors(Some(error), |error| error.source())
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot read a.toml")]
    struct ReadError(#[source] io::Error);

    #[test]
    fn causes_follow_the_error() {
        let error = ReadError(io::Error::other("no such disk"));
        assert_eq!(with_sources(&error), "cannot read a.toml: no such disk");
    }
}

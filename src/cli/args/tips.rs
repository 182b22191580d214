//! Corrects the tips in clap's usage errors.

use clap::error::{ContextKind, ContextValue, Error, ErrorKind};

/// Commands of other programs, each with the way to do that here.
const POINTERS: &[(&[&str], &str)] = &[
    (
        &["logs", "log"],
        "`lvs-agent events` shows the cluster's events, and `journalctl -u lvs-agent` this node's \
         log",
    ),
    (
        &["show"],
        "`lvs-agent status` shows the cluster, `lvs-agent explain NAME` one part of it, and \
         `lvs-agent export` its configuration",
    ),
    (
        &["list", "ls"],
        "use `lvs-agent server list`, or the same with `service`, `vip`, `pool`, `node`, `token` \
         or `identity`",
    ),
    (
        &["start", "stop"],
        "`systemctl start lvs-agent` and `systemctl stop lvs-agent` control the agent, and \
         `lvs-agent maintenance on` takes a running node out of service",
    ),
    (
        &["test", "configtest"],
        "`lvs-agent validate FILE` tests a file, `lvs-agent doctor` this machine, and `lvs-agent \
         verify` the running cluster",
    ),
];

/// `is_top_level` is true if no command precedes the error.
pub fn correct_tips(error: &mut Error, is_top_level: bool) {
    let mut tips = match error.remove(ContextKind::Suggested) {
        Some(ContextValue::StyledStrs(tips)) => tips,
        _ => Vec::new(),
    };
    // Following this tip would turn a mistyped option into the name of a server or file.
    tips.retain(|tip| !tip.to_string().contains("as a value"));
    let typed = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let typed = typed.filter(|_| is_top_level && error.kind() == ErrorKind::InvalidSubcommand);
    let pointer =
        typed.and_then(|typed| POINTERS.iter().find(|(words, _)| words.contains(&&*typed)));
    if let Some((_, pointer)) = pointer {
        error.remove(ContextKind::SuggestedSubcommand);
        tips = vec![(*pointer).into()];
    }
    if !tips.is_empty() {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Args;
    use clap::Parser;

    fn message(line: &str) -> String {
        let mut error = Args::try_parse_from(format!("lvs-agent {line}").split(' ')).unwrap_err();
        correct_tips(&mut error, !line.contains(' '));
        error.to_string()
    }

    #[test]
    fn commands_of_other_programs_get_a_pointer() {
        for (typed, pointer) in [
            ("logs", "journalctl"),
            ("show", "lvs-agent status"),
            ("list", "lvs-agent server list"),
            ("stop", "systemctl stop"),
            ("test", "lvs-agent validate"),
        ] {
            let text = message(typed);
            assert!(text.contains(pointer) && !text.contains("similar"), "{text}");
        }
        assert!(!message("keys list").contains("server list"));
        assert!(message("stauts").contains("'status'"));
    }

    #[test]
    fn unknown_option_is_not_offered_as_a_value() {
        let text = message("disable web2 --wait");
        assert!(text.contains("unexpected argument '--wait'") && !text.contains("tip"), "{text}");
        assert!(message("drain web2 --wiat").contains("a similar argument exists: '--wait'"));
    }
}

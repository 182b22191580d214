//! The `file` check: a local file contains an integer that gives a server's state and weight.

use super::{
    deadline::{ProbeDeadline, ProbeFault},
    files, track,
    way::unable,
};
use crate::track::Look;
use lvs_model::{FileExpectation, Weight};
use std::path::Path;

/// Reads the file and returns the result summary and the weight, if any.
pub(super) async fn probe(path: &Path, deadline: ProbeDeadline) -> Result<(String, Option<Weight>), ProbeFault> {
    let shown = path.display().to_string();
    judged(files::with(&shown, deadline, |path| track::file(Path::new(path), FileExpectation::Number)).await?, &shown)
}

fn judged(look: Look, path: &str) -> Result<(String, Option<Weight>), ProbeFault> {
    match look {
        Look::Number(number) if number < 0 => Err(ProbeFault::failed(format!("{path} contains {number}"))),
        Look::Number(0) => Ok((format!("{path} contains 0"), None)),
        Look::Number(number) => match u16::try_from(number) {
            Ok(weight) => Ok((format!("weight {weight}"), Some(Weight(weight)))),
            Err(_) => Err(unable(format!("{path} contains {number}, but the maximum weight is {}", u16::MAX))),
        },
        // Invalid contents say nothing about the server.
        Look::Failed(why) => Err(unable(why)),
        Look::Passed | Look::NotAsked => Err(ProbeFault::skipped(format!("{path} was not read"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hysteresis::Grade;

    #[test]
    fn number_gives_state_and_weight() {
        let said = |number| judged(Look::Number(number), "/x").map_err(|fault| (fault.grade, fault.what.to_string()));
        assert_eq!(said(0), Ok(("/x contains 0".to_owned(), None)));
        assert_eq!(said(9), Ok(("weight 9".to_owned(), Some(Weight(9)))));
        assert_eq!(said(-1), Err((Grade::Failed, "/x contains -1".to_owned())));
        assert_eq!(said(65536), Err((Grade::Unable, "/x contains 65536, but the maximum weight is 65535".to_owned())));
        assert_eq!(judged(Look::Failed("why".to_owned()), "/x"), Err(unable("why".to_owned())));
    }
}

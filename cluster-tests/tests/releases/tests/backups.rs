//! Backups written by earlier builds open with their full content.

use super::state::{data_dir, open};
use crate::fixtures::{list, read, releases};
use lvs_cluster::members::Backup;

#[test]
fn recorded_backups_open_whole() {
    let files = list(&lvs_base::io::scratch::repository_root().join("cluster-tests/backups"));
    assert!(!files.is_empty(), "the fixtures are missing");
    for file in files {
        let Backup { made_by, state, authorities, .. } = Backup::decode(&read(&file))
            .unwrap_or_else(|error| panic!("{} {error}", file.display()));
        let nodes: Vec<String> = state.nodes.keys().map(ToString::to_string).collect();
        assert_eq!(made_by.to_string(), "d1");
        assert_eq!(nodes, ["d1", "d2", "r1", "r2", "r3"]);
        assert_eq!(
            (state.rules.services.len(), state.maintenance.len()),
            (1, 2),
            "{}",
            file.display()
        );
        assert_eq!(
            (state.security.identities.len(), authorities.len()),
            (1, 1),
            "{}",
            file.display()
        );
        assert!(!state.security.tokens.is_empty(), "{}", file.display());
    }
}

/// The recorder takes this backup at the moment at which it copies the log.
#[tokio::test]
async fn backups_of_releases_hold_the_state_of_their_logs() {
    let fixtures = releases().into_iter().map(|release| release.join("states/log-d1"));
    let fixtures: Vec<_> = fixtures.filter(|fixture| fixture.join("backup").exists()).collect();
    assert!(!fixtures.is_empty(), "the fixtures are missing");
    for fixture in fixtures {
        let Backup { state, authorities, .. } = Backup::decode(&read(&fixture.join("backup")))
            .unwrap_or_else(|error| panic!("{} {error}", fixture.display()));
        let opened = open(data_dir(&fixture).path()).await.unwrap();
        assert!(state == *opened.state, "{} differs from its log", fixture.display());
        assert_eq!(authorities.len(), 1);
        assert!(state.revisions.unconfirmed.is_some() && !state.labels.is_empty());
    }
}

//! Decides whether this binary may replace the running agent of a cluster. Pure.
//!
//! `scripts/packaging/lifecycle.sh` applies the same rules before a package is unpacked.

use lvs_api::{Status, Version};
use lvs_base::build_info;
use lvs_model::{Level, PREVIOUS_RELEASE};

/// Checks that this build can run beside the other members.
///
/// # Errors
/// The incompatibility and the next step.
pub(super) fn check(agent: &Version, status: &Status) -> Result<(), String> {
    let Some(cluster) = &status.cluster else { return Ok(()) };
    let ours = build_info::version();
    let level = cluster.level;
    if level > Level::MAX {
        return Err(format!(
            "nothing was restarted: the cluster is at compatibility level {level}, but this binary \
             (lvs-agent {ours}) supports only levels up to {}: the upgrade was finished, so \
             reinstall {} or later",
            Level::MAX,
            agent.version
        ));
    }
    let obstacle = match older_member(agent, status) {
        Some(member) => member,
        None if level < Level::MIN => format!("the cluster is still at level {level}"),
        None => return Ok(()),
    };
    Err(format!(
        "nothing was restarted: lvs-agent {ours} upgrades a running cluster only from \
         {PREVIOUS_RELEASE}, but {obstacle}. To keep serving, install {PREVIOUS_RELEASE} on every \
         node and run `lvs-agent upgrade finish` first. Or stop all agents, install {ours} \
         everywhere and start them again (see docs/upgrade.md)"
    ))
}

/// Describes a member that runs a version before the previous release.
fn older_member(agent: &Version, status: &Status) -> Option<String> {
    let others = status.nodes.iter().filter_map(|node| Some((&node.name, node.version.as_ref()?)));
    let mut members = [(&status.this, &agent.version)].into_iter().chain(others);
    let (node, version) = members.find(|(_, version)| minor(version) < minor(PREVIOUS_RELEASE))?;
    Some(format!("{node} runs {version}"))
}

/// The first two numbers of a version.
fn minor(version: &str) -> Vec<u32> {
    version.split('.').take(2).map(|number| number.parse().unwrap_or(0)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::status::sample;

    fn check_with(agent: &str, member: &str, level: u16) -> Result<(), String> {
        let mut status = sample::status();
        status.nodes.iter_mut().for_each(|node| node.version = Some(agent.to_owned()));
        status.nodes[1].version = Some(member.to_owned());
        let agent = Version { version: agent.to_owned(), ..Version::current() };
        status.cluster.as_mut().unwrap().level = Level(level);
        check(&agent, &status)
    }

    #[test]
    fn previous_and_later_releases_are_replaced() {
        assert_eq!(check_with(PREVIOUS_RELEASE, PREVIOUS_RELEASE, Level::MIN.0), Ok(()));
        assert_eq!(check_with("0.10.0", "1.0.0-rc1", Level::MAX.0), Ok(()));
    }

    #[test]
    fn older_cluster_is_refused_with_both_ways() {
        for (agent, member, level, cause) in [
            ("0.1.0", "0.1.0", 1, "d1 runs 0.1.0"),
            ("0.5.0", "0.5.0", 6, "d1 runs 0.5.0"),
            (PREVIOUS_RELEASE, "0.5.0", 6, "d2 runs 0.5.0"),
            (PREVIOUS_RELEASE, PREVIOUS_RELEASE, 5, "still at level 5"),
        ] {
            let reason = check_with(agent, member, level).unwrap_err();
            for phrase in [cause, "install 0.6.0 on every node", "stop all agents"] {
                assert!(reason.contains(phrase), "{phrase} is not in {reason}");
            }
        }
    }

    #[test]
    fn finished_upgrade_refuses_a_downgrade() {
        let reason = check_with("9.0.0", "9.0.0", Level::MAX.0 + 1).unwrap_err();
        assert!(reason.contains("the upgrade was finished"), "{reason}");
    }
}

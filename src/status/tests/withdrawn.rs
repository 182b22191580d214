//! Tests of the status of withdrawn nodes.

use super::*;

#[test]
fn withdrawn_node_is_one_problem_on_other_nodes() {
    let mut world = World::healthy();
    world.set_vip_ready("r1", Err("withdrawn by an administrator".to_owned()));
    assert_eq!(world.problems().len(), 1, "{:?}", world.problems());
    world.node("r1").info.as_mut().unwrap().withdrawn = true;
    let expected = "node r1 is withdrawn: `systemctl restart lvs-agent` there (or a reboot) puts \
        it back in service";
    assert_eq!(world.problems(), [expected]);
    assert!(world.status().nodes.iter().any(|node| node.withdrawn && node.name == name("r1")));
    // A withdrawn node reports itself through a separate condition.
    world.node("r1").info.as_mut().unwrap().withdrawn = false;
    world.set_vip_ready("r1", Ok(()));
    world.node("d1").info.as_mut().unwrap().withdrawn = true;
    assert_eq!(world.problems(), [""; 0]);
}

//! Tests of a real server's requirements.

use super::*;
use crate::fixture::real_server;

#[test]
fn real_server_has_vips_and_no_services() {
    let wanted = decide(&real_server());
    assert_eq!(
        (wanted.lo_vips.clone(), wanted.services.len(), wanted.decisions.iter().count()),
        ([vip()].into(), 0, 0)
    );
    assert_eq!(
        wanted.serves,
        [(vip_name(), Ok(Requirements { addresses: [vip()].into(), ..Requirements::default() }))]
            .into()
    );
    let elsewhere = decide(&ReconcileInputs { address: host(99), ..real_server() });
    assert!(elsewhere.lo_vips.is_empty() && elsewhere.serves.is_empty());
    let no_role = decide(&ReconcileInputs { roles: roles(&[Role::Witness]), ..real_server() });
    assert!(no_role.lo_vips.is_empty());
    assert!(no_role.serves[&vip_name()].as_ref().is_err_and(|why| why.contains("real-server")));
}

#[test]
fn agentless_server_never_blocks_readiness() {
    let is_ready = |agentless| {
        let inputs = with_state(real_server(), |state| {
            let r1 = server(state, "r1");
            r1.forward = ForwardMethod::Nat;
            r1.agentless = agentless;
        });
        decide(&inputs).serves[&vip_name()].is_ok()
    };
    assert_eq!([false, true].map(is_ready), [false, true]);
}

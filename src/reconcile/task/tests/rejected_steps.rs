//! Rejected steps and slow reads must not block other work.

use super::*;
use crate::fixture::{down, target, up};
use lvs_model::{Listener, Ports, Scheduler, Service, state::Target};

/// Adds a second service with its own scheduler.
fn with_mail(scheduler: Scheduler) -> ReconcileInputs {
    let mut inputs = director();
    let state = Arc::make_mut(&mut inputs.state);
    let http = state.rules.services.values().next().unwrap();
    let listener = Listener::Ports(Protocol::Tcp, Ports::one(25));
    let mail = Service { name: name("mail"), listener, scheduler, ..Service::clone(http) };
    let verdicts = mail
        .servers
        .keys()
        .map(|server| (Target { service: mail.name.clone(), server: server.clone() }, up()));
    state.verdicts.extend(verdicts);
    state.rules.services.insert(mail.name.clone(), mail.into());
    inputs
}

async fn until_pool(fake: &FakeDataPlane, size: usize) {
    let changed = async {
        while pool(fake) != size {
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, changed).await.expect("timed out waiting for the pool to change");
}

#[tokio::test(start_paused = true)]
async fn missing_scheduler_blocks_no_other_service() {
    let fake = FakeDataPlane::default();
    fake.set_missing_scheduler(Some(Scheduler::Mh));
    let mut rig = Rig::new("refused", &fake, with_mail(Scheduler::Mh));
    let report = rig.until(|report| !report.unprogrammed.is_empty()).await;
    let group = &report.unprogrammed[&vip_name()];
    assert_eq!((group.failed, group.services, report.ready), (1, 2, true));
    assert!(report.error.is_some_and(|error| error.contains("and 3 more steps failed")));
    // Longer than any timeout in this test.
    fake.set_read_delay(TIMEOUT * 2);
    rig.change_state(|state| drop(state.verdicts.insert(target("r1"), down())));
    until_pool(&fake, 2).await;
    rig.reads(2).await;
    assert_eq!(fake.full_reads(), 1, "only the agent has changed the kernel");

    fake.set_read_delay(Duration::ZERO);
    fake.edit(|kernel| {
        kernel.services.get_mut(&http()).unwrap().dests.remove(&dest(22)).unwrap();
    });
    let report = rig.until(|report| report.drift_count > 0).await;
    assert_eq!(
        (pool(&fake), report.recent_drift.len()),
        (2, 1),
        "the rejected service is not drift"
    );
    fake.set_missing_scheduler(None);
    let report = rig.until(|report| report.error.is_none()).await;
    assert_eq!(
        (report.unprogrammed.len(), report.drift_count, fake.state().services.len()),
        (0, 1, 2)
    );
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn failed_setting_blocks_no_service() {
    let fake = FakeDataPlane::default();
    fake.fail_steps(vec![set(&RESCHEDULING[0])]);
    let mut rig = Rig::new("read-only-sysctl", &fake, director());
    rig.until(|report| report.error.is_some()).await;
    fake.set_read_delay(TIMEOUT * 2);
    rig.change_state(|state| drop(state.verdicts.insert(target("r1"), down())));
    until_pool(&fake, 2).await;
    rig.reads(2).await;
    assert_eq!((fake.full_reads(), rig.reports.borrow().drift_count), (1, 0));
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn cancel_does_not_wait_for_a_full_read() {
    let fake = FakeDataPlane::default();
    fake.set_read_delay(TIMEOUT * 2);
    let rig = Rig::new("ended", &fake, director());
    sleep(Duration::from_millis(50)).await;
    tokio::time::timeout(TIMEOUT, rig.stop()).await.expect("the read was not cancelled");
    assert_eq!(fake.full_reads(), 0);
}

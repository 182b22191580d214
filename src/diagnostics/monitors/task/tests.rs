//! The runner's schedule, with a monitor that counts its checks.

use super::*;
use lvs_model::{Code, Penalty, Subject, state::fixture::name};
use lvs_probes::vip_probe::fixture::{agent_config, healthy};
use tokio::time::sleep;

#[derive(Default)]
struct Counter(u32);

impl Monitor for Counter {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(10));
    const FOLLOWS: &[Fact] = &[Fact::View];

    fn applies(facts: &Facts) -> bool {
        facts.active_services().next().is_some()
    }

    fn check(&mut self, _: &Facts, _: &Readings) -> Vec<Fault> {
        self.0 += 1;
        vec![Fault::warning(Code::DefaultRouteLost, Subject::ThisNode, self.0.to_string(), "")]
    }

    fn penalties(&self, _: &Facts) -> Penalties {
        vec![(name("front"), Penalty::NoDefaultRoute)]
    }
}

#[tokio::test(start_paused = true)]
async fn monitor_runs_only_while_it_applies_and_then_starts_afresh() {
    let (state, active) = healthy();
    let view = watch::Sender::default();
    let board = ConditionBoard::new(name("d1"));
    let inputs = MonitorInputs {
        config: watch::channel(Arc::new(agent_config())).1,
        state: watch::channel(Arc::new(state)).1,
        view: view.subscribe(),
        host: watch::channel(Arc::default()).1,
        reconciled: watch::channel(ReconcileReport::default()).1,
        tracks: watch::channel(Arc::default()).1,
    };
    let (out, penalties) = Default::default();
    let reader = KernelReader::default();
    let runner = MonitorRunner { inputs, board, out, reader, penalties, started: Instant::now() };
    let after = async |seconds| {
        sleep(Duration::from_secs(seconds)).await;
        let messages: String = runner.board.all().into_iter().map(|of| of.message).collect();
        (messages, runner.out.borrow().len())
    };
    let story = async {
        assert_eq!(after(3).await, (String::new(), 0));
        view.send_replace(Arc::new(active.clone()));
        assert_eq!(after(2).await, ("1".to_owned(), 1), "it does not wait for its period");
        assert_eq!(after(20).await, ("3".to_owned(), 1));
        view.send_replace(Arc::default());
        assert_eq!(after(10).await, (String::new(), 0));
        view.send_replace(Arc::new(active));
        assert_eq!(after(2).await, ("1".to_owned(), 1));
    };
    tokio::select! {
        () = runner.run::<Counter>() => unreachable!(),
        () = story => {}
    }
}

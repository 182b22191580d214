//! Plans with nothing but noise, at the levels of the benchmark in docs/benchmarks.md.

use crate::plan::dice::Dice;

const EVENTS: usize = 4;

/// Returns the text of a plan with leases and default timing. `web` waits for a silent holder, and
/// `aux` fails over at once.
pub fn generate_noise(seed: u64) -> String {
    let mut dice = Dice::new(seed);
    let topology = dice.word("full mixed witness witness pair pair trio three");
    let has_aux = dice.chance(60);
    let forward = if has_aux { "snat" } else { dice.word("snat dr") };
    let sync = dice.chance(50);
    let mut lines = vec![
        format!("# noise seed {seed}"),
        format!(
            "setup {topology} --stagger={seed} web.forward={forward} aux.on={has_aux} sync={sync}"
        ),
        "0 steady".into(),
    ];
    for _ in 0..EVENTS {
        let kind = dice.word("gap gap outage outage pause pause loss jitter");
        let size = dice.word(match kind {
            "loss" => "1 5",
            "jitter" => "50 100 200",
            _ => "0.1 0.3 0.5 1 2 2",
        });
        lines.push(format!("0.{} noise {kind} {size}", dice.below(10)));
    }
    lines.join("\n") + "\n"
}

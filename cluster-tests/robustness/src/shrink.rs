//! Shortens a failing plan, by deleting ever smaller parts of it while it still fails. Pure.

use crate::plan::step::is_comment;
use anyhow::Result;

/// Returns the shortest plan found for which `still_fails`, which is called at most `runs` times.
pub fn shrink(
    plan: &str,
    mut runs: usize,
    mut still_fails: impl FnMut(&str) -> Result<bool>,
) -> Result<String> {
    let mut lines = plan.lines().filter(|line| !is_comment(line));
    let setup: Vec<&str> = lines.next().unwrap_or_default().split_whitespace().collect();
    let (topology, options) = setup.split_at(setup.len().min(2));
    let text = |options: &[&str], steps: &[&str]| {
        format!("{}\n{}\n", [topology, options].concat().join(" "), steps.join("\n"))
    };
    let mut within_budget = |plan: String| match runs.checked_sub(1) {
        Some(left) => {
            runs = left;
            still_fails(&plan)
        }
        None => Ok(false),
    };
    let steps = delete(lines.collect(), |steps| within_budget(text(options, steps)))?;
    let options = delete(options.to_vec(), |options| within_budget(text(options, &steps)))?;
    Ok(text(&options, &steps))
}

/// Tries to delete halves, then quarters and so on, from the end: later steps need earlier ones.
fn delete(
    mut items: Vec<&str>,
    mut still_fails: impl FnMut(&[&str]) -> Result<bool>,
) -> Result<Vec<&str>> {
    let mut size = items.len();
    loop {
        size = size.div_ceil(2);
        let mut end = items.len();
        while end > 0 {
            let start = end.saturating_sub(size);
            let rest = [&items[..start], &items[end..]].concat();
            if still_fails(&rest)? {
                items = rest;
            }
            end = start;
        }
        if size <= 1 {
            return Ok(items);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: &str =
        "# seed 1\nsetup full a=1 b=2 c=3\none\ntwo\nthree\nfour\nfive\nsix\nseven\n";

    #[test]
    fn only_the_needed_steps_and_settings_remain() {
        let fails = |plan: &str| Ok(["b=2", "two", "six"].iter().all(|part| plan.contains(part)));
        assert_eq!(shrink(PLAN, 100, fails).unwrap(), "setup full b=2\ntwo\nsix\n");
    }

    #[test]
    fn budget_limits_the_runs() {
        let mut runs = 0;
        let counted = |_: &str| {
            runs += 1;
            Ok(false)
        };
        assert_eq!(shrink(PLAN, 3, counted).unwrap(), PLAN.split_once('\n').unwrap().1);
        assert_eq!(runs, 3);
    }
}

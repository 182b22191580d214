//! Shows that the simulation can detect violations: with each lease rule (docs/internals/lease.md)
//! switched off in turn, random search finds one. Rules that it would take too long for have
//! scripted tests instead. The same seed must pass with all rules on, so a broken rule fails here.
//!
//! Each search tries a recorded seed first, which keeps it quick without optimisation. A change to
//! the protocol or the simulation can outdate that seed. `--nocapture` prints the new one.

use cluster_tests::sim::{
    Options, Violation,
    run::{Failure, run_chaos, run_seed},
};

/// The search gives up after this many seeds, far more than it needs.
const SEEDS: u64 = 5_000;

/// Finds a seed that `fails`, and runs it with all rules on.
#[expect(clippy::print_stdout, reason = "the seed is to be recorded")]
fn search(rule: &str, recorded: u64, fails: impl Fn(u64) -> bool) {
    let found = [recorded].into_iter().chain(1..=SEEDS).find(|seed| fails(*seed));
    println!("without {rule}: seed {found:?}, recorded {recorded}");
    assert!(found.is_some(), "without {rule}: nothing in {SEEDS} seeds");
    let failure = found.and_then(|seed| run_seed(seed, Options::default()).err());
    assert!(failure.is_none(), "with {rule}, seed {found:?}: {failure:?}");
}

fn violates(what: Violation, options: Options) -> impl Fn(u64) -> bool {
    move |seed| run_chaos(seed, options).is_err_and(|violated| violated.kind == what)
}

/// If a single voter's hint is trusted, a liar can cause two holders or none.
#[test]
fn no_holder_if_a_single_hint_is_trusted() {
    let mut options = Options::default();
    options.product.two_voter_hints = false;
    let has_no_holder = |seed| matches!(run_seed(seed, options), Err(Failure::NoHolder(_)));
    search("two_voter_hints (no holder)", 1, has_no_holder);
}

/// Removals take longer than the minimum reserve, and the reserve does not adapt.
#[test]
fn addresses_outlast_lease_with_a_fixed_reserve() {
    let mut options = Options::default();
    options.product.learned_reserve = false;
    search("learned_reserve", 1, violates(Violation::AddressOutlivedLease, options));
}

/// `too` switches off a second rule that guards against the same failure.
macro_rules! found_without {
    ($($name:ident: $part:ident.$rule:ident, $(too $other:ident,)? seed $seed:literal;)*) => {$(
        #[test]
        fn $name() {
            let mut options = Options::default();
            options.$part.$rule = false;
            $(options.product.$other = false;)?
            search(stringify!($rule), $seed, violates(Violation::TwoHolders, options));
        }
    )*};
}

found_without! {
    two_hold_if_a_starting_guard_does_not_remove_first: product.removal_at_start, too same_incarnation, seed 1;
    two_hold_if_hints_from_non_voters_are_trusted: product.only_round_voters, too two_voter_hints, seed 1;
    two_hold_if_an_adopted_membership_stands_alone: product.reported_and_adopted, too two_voter_hints, seed 1;
    two_hold_if_released_rounds_are_not_dead: product.dead_rounds, seed 1;
    two_hold_if_a_holder_releases_a_failed_renewal: product.no_release_while_holding, seed 1;
    two_hold_if_a_renewal_shrinks_a_promise: product.max_of_until, seed 1;
    two_hold_if_a_voter_grants_right_after_its_start: product.quiet_after_restart, seed 1;
    two_hold_if_old_rounds_are_granted: product.old_rounds, seed 1;
    two_hold_if_a_lease_counts_from_its_grant: product.count_from_t0, seed 1;
    two_hold_if_a_single_hint_is_trusted: product.two_voter_hints, seed 1;
    two_hold_if_promises_ignore_addresses: product.by_address, seed 1;
    two_hold_if_older_memberships_are_granted: product.refuse_older_membership, seed 1;
    two_hold_if_release_precedes_removal: product.removal_before_release, seed 1;
    two_hold_if_release_precedes_the_fence: product.fence_before_release, seed 1;
    two_hold_if_an_unknown_batch_is_renewed: product.whole_batch, seed 1;
    two_hold_if_several_voters_change_at_once: log.one_at_a_time, seed 1;
}

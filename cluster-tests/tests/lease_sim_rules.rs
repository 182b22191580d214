//! Shows that the simulation can detect violations: with each lease rule (docs/internals/lease.md)
//! switched off in turn, random search finds one. Rules that it would take too long for have
//! scripted tests instead.

use cluster_tests::sim::{
    Options, Violation, ViolationReport,
    run::{Failure, run_chaos, run_seed},
};

/// The search gives up after this many seeds, far more than it needs.
const SEEDS: u64 = 5_000;

/// Returns the first seed with two holders.
fn search(rule: &str, options: Options) -> Option<u64> {
    search_for(Violation::TwoHolders, rule, options)
}

#[expect(clippy::print_stdout, reason = "the figures are what the run is for")]
fn search_for(what: Violation, rule: &str, options: Options) -> Option<u64> {
    let matches = |violated: &ViolationReport| violated.kind == what;
    let found = (1..=SEEDS).find_map(|seed| {
        run_chaos(seed, options).err().filter(matches).map(|violated| (seed, violated))
    });
    match &found {
        Some((seed, violated)) => println!("without {rule}: seed {seed}, {violated:?}"),
        None => println!("without {rule}: nothing in {SEEDS} seeds"),
    }
    found.map(|(seed, _)| seed)
}

/// If a single voter's hint is trusted, a liar can cause two holders or none.
#[test]
#[cfg_attr(debug_assertions, ignore = "takes minutes without optimisation: cargo test --release")]
fn long_search_no_holder_if_a_single_hint_is_trusted() {
    let mut options = Options::default();
    options.product.two_voter_hints = false;
    let found = (1..=SEEDS).find_map(|seed| match run_seed(seed, options) {
        Err(Failure::NoHolder(what)) => Some((seed, what)),
        Err(Failure::Unsafe(_)) | Ok(_) => None,
    });
    println!("without two_voices: {found:?}");
    assert!(found.is_some());
}

/// Removals take longer than the minimum reserve, and the reserve does not adapt.
#[test]
#[cfg_attr(debug_assertions, ignore = "takes minutes without optimisation: cargo test --release")]
fn long_search_addresses_outlast_lease_with_a_fixed_reserve() {
    let mut options = Options::default();
    options.product.learned_reserve = false;
    assert!(search_for(Violation::AddressOutlivedLease, "learned_reserve", options).is_some());
}

/// `too` switches off a second rule that guards against the same failure.
macro_rules! found_without {
    ($($name:ident: $part:ident.$rule:ident $(, too $other:ident)?;)*) => {$(
        #[test]
        #[cfg_attr(debug_assertions, ignore = "takes minutes without optimisation: cargo test --release")]
        fn $name() {
            let mut options = Options::default();
            options.$part.$rule = false;
            $(options.product.$other = false;)?
            assert!(search(stringify!($rule), options).is_some());
        }
    )*};
}

found_without! {
    long_search_two_hold_if_a_starting_guard_does_not_remove_first: product.removal_at_start, too same_incarnation;
    long_search_two_hold_if_hints_from_non_voters_are_trusted: product.only_round_voters, too two_voter_hints;
    long_search_two_hold_if_an_adopted_membership_stands_alone: product.reported_and_adopted, too two_voter_hints;
    long_search_two_hold_if_released_rounds_are_not_dead: product.dead_rounds;
    long_search_two_hold_if_a_holder_releases_a_failed_renewal: product.no_release_while_holding;
    long_search_two_hold_if_a_renewal_shrinks_a_promise: product.max_of_until;
    long_search_two_hold_if_a_voter_grants_right_after_its_start: product.quiet_after_restart;
    long_search_two_hold_if_old_rounds_are_granted: product.old_rounds;
    long_search_two_hold_if_a_lease_counts_from_its_grant: product.count_from_t0;
    long_search_two_hold_if_a_single_hint_is_trusted: product.two_voter_hints;
    long_search_two_hold_if_promises_ignore_addresses: product.by_address;
    long_search_two_hold_if_older_memberships_are_granted: product.refuse_older_membership;
    long_search_two_hold_if_release_precedes_removal: product.removal_before_release;
    long_search_two_hold_if_release_precedes_the_fence: product.fence_before_release;
    long_search_two_hold_if_an_unknown_batch_is_renewed: product.whole_batch;
    long_search_two_hold_if_several_voters_change_at_once: log.one_at_a_time;
}

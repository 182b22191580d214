//! The lower limits for read-only clients.

use super::*;
use crate::Share;
use std::cell::Cell;

const VIP: &str = "[[vip]]\nname = 'v'\naddresses = ['10.0.0.100']\ninterface = 'eth0'\n";
const SERVICE: &str = "[[service]]\nname = 's'\nvip = 'v'\n";
const READER: Budget<'_> = Budget { share: Share::LEAST, ..Budget::FULL };

fn files(text: &str) -> Files {
    Files::new(("c.toml".to_owned(), text.to_owned()), [])
}

fn servers(table: &str, count: usize) -> String {
    let server = |n| {
        format!("[[{table}.server]]\nname = 'r{n}'\naddress = '10.1.{}.{}'\n", n / 200, 1 + n % 200)
    };
    (0..count).map(server).collect()
}

#[track_caller]
fn assert_refused(files: &Files, budget: Budget<'_>, limit: &str) {
    let lines = parse_files_within(files, false, budget).unwrap_err().lines();
    let is_explained = lines[0].contains(limit) && lines[0].contains("for read-only clients");
    assert!(lines.len() == 1 && is_explained, "{limit}: {lines:?}");
}

#[test]
fn every_large_shape_meets_a_readers_limit() {
    let ranges = format!("addresses = [{}]\n", "'10.0.0.1-10.0.0.255',".repeat(1000));
    let pool = format!("{VIP}[[pool]]\nname = 'p'\n{}", servers("pool", 100));
    let user = |n| format!("[[service]]\nname = 's{n}'\nvip = 'v'\nport = {n}\npool = 'p'\n");
    for (text, limit) in [
        (format!("a = [{}]", "{a=1},".repeat(20_000)), "0.375 million tokens"),
        ("#".repeat((4 << 20) + 1), "4194304 at most"),
        ("[[service]]\n".repeat(4097), "4097 services: 4096 at most"),
        (format!("{SERVICE}{}", "[[service.server]]\n".repeat(16385)), "16384 at most"),
        (format!("{SERVICE}port = 1\n{ranges}").repeat(2), "limit of 32 MiB"),
        (parts::inherited_large_checks(), "limit of 32 MiB"),
        (pool + &(1..170).map(user).collect::<String>(), "above 16384 servers"),
        (format!("{VIP}{SERVICE}port = '1-30000'\n{}", servers("service", 3)), "limit is 65536"),
    ] {
        assert_refused(&files(&text), READER, limit);
    }
    let empty = || (String::new(), String::new());
    assert_refused(&Files::new(empty(), vec![empty(); 8192]), READER, "8193 files");
}

#[test]
fn selected_members_count_against_the_budget() {
    let pool = |keys: &str| format!("{VIP}[[pool]]\nname = 'p'\nselect = {{ a = 'b' }}\n{keys}\n");
    let check =
        format!("check = {{ type = 'http', method = 'POST', send = '{}' }}", "x".repeat(4000));
    let budget = Budget { selected: &|_| 10_000, ..READER };
    for (keys, ports, limit) in [("", "1-9", "limit is 65536"), (&check, "1", "limit of 32 MiB")] {
        let files = files(&format!("{}{SERVICE}port = '{ports}'\npool = 'p'", pool(keys)));
        parse_files_within(&files, false, READER).unwrap();
        assert_refused(&files, budget, limit);
    }
}

#[test]
fn parse_ends_when_it_is_late() {
    let files = files(&format!("{VIP}{SERVICE}port = 1\n{}", servers("service", 3)));
    let calls = Cell::new(0);
    let count = || calls.replace(calls.get() + 1);
    let never = || count() == usize::MAX;
    parse_files_within(&files, false, Budget { is_late: &never, ..READER }).unwrap();
    for allowed in 0..calls.get() {
        calls.set(0);
        let is_late = || count() >= allowed;
        assert_refused(&files, Budget { is_late: &is_late, ..READER }, "takes too long");
    }
}

#[test]
fn reader_may_plan_more_than_the_running_configuration() {
    let file = |ports| format!("{VIP}{SERVICE}port = '1-{ports}'\n{}", servers("service", 10));
    assert_eq!(Share::of_reader(&RuleSet::default()), Share::LEAST);
    let share = Share::of_reader(&parse("c.toml", &file(10_000)).unwrap());
    let budget = Budget { share, ..READER };
    assert!(parse_files_within(&files(&file(20_000)), false, budget).is_ok());
    assert_refused(&files(&file(30_000)), budget, "IPVS destinations");
}

#[test]
fn long_part_keeps_one_syntax_error() {
    let errors = |bytes| problems(&format!("#{}\n", "\u{1}".repeat(bytes)).repeat(2));
    assert!(errors(10)[0].contains("also on line 2"), "{:?}", errors(10));
    assert!(!errors(400_000)[0].contains("also on line"));
}

#[test]
fn long_file_name_is_not_repeated_whole() {
    let files = Files::new(("n".repeat(1 << 20), "x = 1\ny = 1\n".to_owned()), []);
    let problems = parse_files(&files, false).unwrap_err();
    assert!(problems.list.iter().all(|problem| problem.file.len() <= 1024));
}

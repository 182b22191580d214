//! Properties that hold for any input.

use super::*;
use crate::keepalived::every_keyword;
use proptest::{prelude::*, sample::select};

const VALUES: [&str; 22] = [
    "",
    "0",
    "1",
    "3",
    "80",
    "255",
    "70000",
    "-5",
    "0.01",
    "10.0.0.1",
    "10.0.0.21 81",
    "127.0.0.1",
    "2001:db8::1",
    "fe80::1",
    "eth1",
    "DR",
    "TUN",
    "TCP",
    "sh",
    "/bin/true",
    "\"a b\"",
    "{",
];

/// Deletes, repeats, moves or rewrites some lines of `sample`, or inserts some of `extra`.
fn damaged(
    sample: &'static str,
    extra: impl Strategy<Value = String>,
) -> impl Strategy<Value = String> {
    let edit = (
        0..5,
        any::<prop::sample::Index>(),
        any::<prop::sample::Index>(),
        extra,
        select(&VALUES[..]),
    );
    prop::collection::vec(edit, 0..8).prop_map(move |edits| {
        let mut lines: Vec<String> = sample.lines().map(str::to_owned).collect();
        for (kind, one, other, extra, value) in edits {
            let one = one.index(lines.len());
            let other = other.index(lines.len());
            match kind {
                0 => lines[one].clear(),
                1 => lines.insert(one, lines[other].clone()),
                2 => lines.swap(one, other),
                3 => lines.insert(one, extra),
                _ => {
                    let end = lines[one].rfind([' ', '=']).map_or(0, |at| at + 1);
                    lines[one].replace_range(end.., value);
                }
            }
        }
        lines.join("\n")
    })
}

fn any_statement() -> impl Strategy<Value = String> {
    let keywords: Vec<&str> = every_keyword().into_iter().map(|(_, keyword)| keyword).collect();
    (select(keywords), select(&VALUES[..]))
        .prop_map(|(keyword, value)| format!("{keyword} {value}"))
}

/// Asserts that the import is sound and reports every line of `text` that has content.
fn check(result: Result<Import, ImportError>, file: &str, text: &str) {
    let import = match result {
        Ok(import) => import,
        Err(ImportError::Unrecognised { .. } | ImportError::Limit { .. }) => return,
        Err(error) => panic!("{error:?}"),
    };
    assert_sound(&import);
    let of_file = import.report.lines.iter().filter(|line| line.file == file);
    let has_content =
        |line: &str| !line.trim().is_empty() && !line.trim().starts_with(['#', '!', '\\']);
    let expected = (1..).zip(text.lines()).filter(|(_, line)| has_content(line));
    let reported: Vec<usize> = of_file.map(|line| line.line).collect();
    for (number, line) in expected {
        assert!(reported.contains(&number), "line {number} is not reported: {line}");
    }
}

#[test]
fn every_keyword_is_accounted_for() {
    for (blocks, keyword) in every_keyword() {
        let open = |block: &&str| match *block {
            "virtual_server" => {
                "virtual_server 10.0.0.100 80 {\nreal_server 10.0.0.22 80 {\n}\n".to_owned()
            }
            "real_server" => "real_server 10.0.0.21 80 {\n".to_owned(),
            "vrrp_instance" => {
                "vrrp_instance B {\nvirtual_router_id 2\ninterface eth0\n".to_owned()
            }
            "vrrp_sync_group" => "vrrp_sync_group G {\ngroup {\nA\n}\n".to_owned(),
            "vrrp_script" => "vrrp_script it {\nscript /bin/true\n".to_owned(),
            "vrrp_track_process" => "vrrp_track_process it {\nprocess nginx\n".to_owned(),
            "track_file" => "track_file it {\nfile /run/it\n".to_owned(),
            "HTTP_GET" => "HTTP_GET {\nurl {\npath /\n}\n".to_owned(),
            "url" => "url {\npath /\n".to_owned(),
            "MISC_CHECK" => "MISC_CHECK {\nmisc_path /bin/true\n".to_owned(),
            other => format!("{other} {{\n"),
        };
        let opened: String = blocks.iter().map(open).collect();
        let tracks = "track_script {\nit\n}\ntrack_file {\nit\n}\ntrack_process {\nit\n}";
        let closed = "}\n".repeat(blocks.len() + 1);
        let text = format!("{opened}{keyword} 1\n{closed}{}", instance("A", 1, tracks));
        let import = from_keepalived(&text);
        assert_sound(&import);
        let is_unknown = |entry: &&crate::ImportFinding| entry.note.starts_with("unknown keyword");
        assert_eq!(import.report.findings.iter().find(is_unknown), None);
    }
}

#[test]
fn lone_cr_or_nul_stops_every_import() {
    let options = Options::default();
    let saved_with_cr = |text: &str| format!("# saved\n{text}").replace('\n', "\r");
    let saved_as_utf16 = |text: &str| text.replace("", "\0");
    for (save, cause) in [
        (saved_with_cr as fn(&str) -> String, ":1: this line contains a carriage return"),
        (saved_as_utf16, ":1: this line contains a NUL byte"),
    ] {
        let including = MemoryFiles::default()
            .with(MAIN, format!("{MASTER}\ninclude /more.conf\n"))
            .with("/more.conf", save(MASTER));
        let referring = MemoryFiles::default()
            .with("ha.d/ha.cf", HA_CF)
            .with("ha.d/haresources", HARESOURCES)
            .with("ha.d/conf/ldirectord.cf", save(LDIRECTORD));
        for (file, result) in [
            (MAIN, try_keepalived(save(MASTER), &options)),
            ("more.conf", crate::keepalived(&[Source::new(MAIN)], &options, &including)),
            ("ldirectord.cf", try_ldirectord(save(LDIRECTORD), &options)),
            ("ha.cf", try_heartbeat(&save(HA_CF), HARESOURCES)),
            ("haresources", try_heartbeat(HA_CF, &save(HARESOURCES))),
            ("ldirectord.cf", crate::heartbeat("ha.d".as_ref(), &[], &options, &referring)),
        ] {
            let error = result.err().map_or_default(|error| error.to_string());
            assert!(error.contains(&format!("{file}{cause}")), "{file}: {error}");
        }
    }
}

proptest! {
    #![proptest_config(few_cases())]

    #[test]
    fn damaged_keepalived_file_gives_valid_output(
        text in damaged(MASTER, any_statement()),
        modernize: bool,
    ) {
        let options = Options { modernize, ..Options::default() };
        check(try_keepalived(&text, &options), MAIN, &text);
    }

    #[test]
    fn damaged_pair_gives_valid_output(backup in damaged(MASTER, any_statement())) {
        let files = MemoryFiles::default().with("master", MASTER).with("backup", &backup);
        let sources = ["master", "backup"].map(Source::new);
        check(crate::keepalived(&sources, &Options::default(), &files), "backup", &backup);
    }

    #[test]
    fn damaged_ldirectord_file_gives_valid_output(
        text in damaged(LDIRECTORD, "\t?(real|virtual|service|checktype|fallback)=[a-z0-9:. ]{0,12}"),
    ) {
        check(try_ldirectord(&text, &Options::default()), "ldirectord.cf", &text);
    }

    #[test]
    fn damaged_heartbeat_files_give_valid_output(
        ha_cf in damaged(HA_CF, "(node|ping|crm) [a-z0-9. ]{0,9}"),
        resources in damaged(HARESOURCES, "[a-z]{1,3} (IPaddr::)?10\\.0\\.0\\.1[a-z0-9:/]{0,9}"),
    ) {
        check(try_heartbeat(&ha_cf, &resources), "ha.d/haresources", &resources);
    }

    #[test]
    fn spelling_and_encoding_do_not_change_the_result(
        indent in "[ \t]{0,3}",
        comment in "( [#!] caf\u{e9})?",
        line_end in "\r?\n",
        encoding in 0..4,
    ) {
        let restyle = |line: &str| match line.trim() {
            "" => line_end.clone(),
            line if line.ends_with('\\') => format!("{indent}{line}{line_end}"),
            line => format!("{indent}{}{comment}{line_end}", line.replace(" {", "{")),
        };
        let text: String = MASTER.lines().map(restyle).collect();
        let bytes: Vec<u8> = match encoding {
            0 => text.into_bytes(),
            1 => format!("\u{feff}{text}").into_bytes(),
            2 => format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
            _ => text.chars().map(|c| u8::try_from(c).unwrap()).collect(),
        };
        let import = try_keepalived(bytes, &Options::default()).unwrap();
        let plain = from_keepalived(MASTER);
        prop_assert_eq!((settings(&import), import.report.summary), (settings(&plain), plain.report.summary));
    }
}

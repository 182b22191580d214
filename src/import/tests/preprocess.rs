//! Tests of includes, conditions, parameters, braces and their limits.

use super::*;
use crate::Treatment::{Changed, Ignored, Unsupported};
use std::assert_matches;

const SERVER: &str = "virtual_server 10.0.0.100 80 {\nreal_server 10.0.0.21 80 {\n}\n}\n";

/// The addresses of an instance whose list has these lines.
fn addresses(before: &str, lines: &str) -> String {
    let import = from_keepalived(&format!(
        "{before}\nvrrp_instance A {{\ninterface eth0\nvirtual_router_id 1\nvirtual_ipaddress {{\n\
         {lines}\n}}\n}}"
    ));
    assert_sound(&import);
    let all = import.rules.vips.values().flat_map(|group| &group.addresses);
    all.map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn with_files(main: &str, others: &[(&str, &str)]) -> Result<Import, ImportError> {
    let files =
        others.iter().fold(MemoryFiles::default(), |files, (path, text)| files.with(path, text));
    crate::keepalived(&[Source::new(MAIN)], &Options::default(), &files.with(MAIN, main))
}

#[test]
fn loops_and_parameters_expand() {
    for (before, lines, expected) in [
        ("", "~SEQ(I, 2) 10.0.0.${I}", "10.0.0.1 10.0.0.2"),
        ("$END=5", "~SEQ(I, 9, -4, $END) 10.0.0.$I", "10.0.0.5 10.0.0.9"),
        ("", "~SEQx(I, 0x9, 0xa) 2001:db8::${I}", "2001:db8::9 2001:db8::a"),
        ("", "~LST({A, B}, {1, 2}, {3,4}) ~SEQ(C, 7, 7) 10.${A}.${B}.$C", "10.1.2.7 10.3.4.7"),
        ("$NET=10.${N}.0\n$N=1", "${NET}.1\n$N=2\n${NET}.1", "10.1.0.1 10.2.0.1"),
        ("$TWO=\\\n10.0.0.1 \\\n# remark\n10.0.0.2", "$TWO", "10.0.0.1 10.0.0.2"),
        ("$NONE=", "$NONE\n10.0.0.1 $NONE\n${UNDEFINED}.2", "10.0.0.1"),
    ] {
        assert_eq!(addresses(before, lines), expected, "{lines}");
    }
}

#[test]
fn hosts_of_a_file_become_directors() {
    let text = instance("A", 1, "@one priority 150\n@^one priority 50\n@two $X=1");
    assert_has(&from_keepalived(&text), "priorities = { one = 150, two = 50 }");
    let source = Source { config_id: Some("two".to_owned()), ..Source::new(MAIN) };
    let files = MemoryFiles::default().with(MAIN, text);
    let import = crate::keepalived(&[source], &Options::default(), &files).unwrap();
    assert_has(&import, "priorities = { two = 50 }");
    assert_outcome(&import, "@one", Ignored, "another host");
}

#[test]
fn includes_follow_wildcards_braces_and_directories() {
    let real = |number: u8| format!("real_server 10.0.0.{number} 80 {{\n}}");
    let import = with_files(
        "virtual_server 10.0.0.100 80 {\ninclude pool/*.{a,b}\ninclude /etc/keepalived/four\n\
         include pool/*.none\nincluder /srv/missing\n}",
        &[
            ("/copy/pool/1.a", &format!("{}\ninclude three", real(1))),
            ("/copy/pool/2.b", &real(2)),
            ("/copy/pool/.hidden.a", &real(9)),
            ("/copy/pool/three", &real(3)),
            ("/copy/four", &real(4)),
        ],
    )
    .unwrap();
    assert_eq!(servers(&import), ["udp port 80: 10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.4"]);
    assert_outcome(&import, "include /etc", Changed, "main file's directory");
    assert_outcome(&import, "include pool/*.none", Ignored, "no file matches");
    assert_outcome(&import, "includer", Unsupported, "--root");
}

#[test]
fn odd_braces_give_the_same_result() {
    let expected = from_keepalived(SERVER).cluster_file;
    for text in [
        "virtual_server 10.0.0.100 80{ real_server 10.0.0.21 80{}}",
        "virtual_server 10.0.0.100 80\n{\nreal_server 10.0.0.21 80\n{\n}\n}\n}\n",
        "prose at the top\nvirtual_server 10.0.0.100 80 dev eth0\nreal_server 10.0.0.21/24 80 {",
    ] {
        assert_eq!(from_keepalived(text).cluster_file, expected, "{text}");
    }
}

#[test]
fn unknown_block_closes_the_enclosing_one() {
    let import = from_keepalived(
        "virtual_server 10.0.0.100 80 {\nreal_server 10.0.0.21 80 {\nTCP_CHEKC {\n}\n}\n\
         real_server 10.0.0.22 80 {\n}\n}",
    );
    assert_eq!(servers(&import), ["udp port 80: 10.0.0.21"]);
    assert_outcome(&import, "real_server 10.0.0.22", Ignored, "belongs in virtual_server");
}

#[test]
fn unclosed_instance_hides_all_later_services() {
    let unclosed = instance("A", 1, "").replace("\n}\n", "\n");
    let import = from_keepalived(&format!("{unclosed}{SERVER}{}", SERVER.replace("80", "81")));
    assert_eq!((import.rules.vips.len(), import.rules.services.len()), (1, 0));
    assert_outcome(&import, "virtual_server 10.0.0.100 81", Ignored, "do not pair");
}

#[test]
fn endless_input_hits_a_limit() {
    for (text, limit) in [
        ("include keepalived.conf", "includes nest more than 16 deep"),
        ("$A=$A\n$A", "more than 256 substitutions"),
        ("$A=\\\nx \\\n$A\n\n$A", "nest more than 32 deep"),
        ("~SEQ(I, 9223372036854775807) x", "beyond the limit of 128 MiB"),
        (&format!("$A={}\n{}", "x".repeat(1000), "$A ".repeat(20)), "more than 16384 bytes"),
    ] {
        let error = with_files(text, &[]).unwrap_err().to_string();
        assert!(error.starts_with(MAIN) && error.contains(limit), "{error}");
    }
    let options = Options { max_expanded_bytes: Some(1 << 20), ..Options::default() };
    let nested = "~SEQ(A, 100) ~SEQ(B, 100) ~SEQ(C, 100) x";
    assert_matches!(try_keepalived(nested, &options), Err(ImportError::Limit { .. }));
}

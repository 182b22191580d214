//! Tests of section 5 pages generated from small documents.

use super::*;

const TABLE: &str = "| key | default | description |\n|---|---|---|\n| `a` | required | this |\n";

fn render(section: &str) -> Result<String> {
    let text =
        format!("# Configuration\nFor all.\n\n\n\n\n## Keys\n{section}\n## After\nThe end.\n");
    let stamp = Stamp { date: "2026-01-02".to_owned(), version: "1.2.3".to_owned() };
    page(
        &super::super::workspace_root(),
        &text,
        &FORMATS[0],
        &stamp,
        &["init".to_owned(), "apply".to_owned()],
    )
}

fn error(section: &str) -> String {
    format!("{:#}", render(section).expect_err(section))
}

#[test]
fn page_has_introduction_keys_and_other_sections() {
    let page = render(&format!(
        "Text; see `lvs-agent init`.\n\n{TABLE}\n```toml\na = 1\n\n```\nLater.\n\n- p\n"
    ))
    .unwrap();
    let expected = ".TH AGENT.TOML 5 \"2026-01-02\" \"lvs\\-agent 1.2.3\" \"File Formats\"\n.ad l\n\
        .nh\n.nr HY 0\n.SH NAME\nagent.toml \\- configuration of one node of an lvs\\-agent \
        cluster\n.SH DESCRIPTION\nFor all.\n.PP\nText; see \\fBlvs\\-agent init\\fR.\n.SH KEYS\n\
        .TP\n\\fBa\\fR\nThis.\n.br\nRequired.\n.SH EXAMPLE\n.EX\na = 1\n\n.EE\n.SH NOTES\nLater.\n\
        .IP \\(bu 2\np\n.SH AFTER\nThe end.\n.SH FILES\n\\fI/etc/lvs\\-agent/agent.toml\\fR\n\
        .SH \"SEE ALSO\"\n\
        \\fBcluster.toml\\fR(5), \\fBlvs\\-agent\\fR(8), \\fBlvs\\-agent\\-init\\fR(8)\n";
    assert_eq!(page, expected);
}

#[test]
fn defaults_are_listed_per_key() {
    let table = "| key | default | description |\n|---|---|---|\n\
         | `a`, `b` | required, `[1, 2]` | this |\n\
         | `c`, `d` | the, own | `that` |\n| `[e]` `f` | `3` | x. |\n| `g`, `h` | none | y |\n";
    let page = render(table).unwrap();
    for expected in [
        "\\fBa\\fR, \\fBb\\fR\nThis.\n.br\n\\fBa\\fR is required; \\fBb\\fR defaults to \\fB[1, \
         2]\\fR.\n",
        "\\fBc\\fR, \\fBd\\fR\n\\fBthat\\fR.\n.br\n\\fBc\\fR defaults to the; \\fBd\\fR defaults \
         to own.\n",
        "\\fB[e]\\fR \\fBf\\fR\nX.\n.br\nDefault: \\fB3\\fR.\n",
        "\\fBg\\fR, \\fBh\\fR\nY.\n.br\nDefault: none.\n",
    ] {
        assert!(page.contains(expected), "{expected}\nis not in\n{page}");
    }
}

#[test]
fn toml_table_gets_a_subsection() {
    let page =
        render(&format!("**`[[vip]]`**: addresses.\n\n{TABLE}\n**`[b]`**\n\n{TABLE}")).unwrap();
    assert!(page.contains(".SH KEYS\n.SS [[vip]]\nAddresses.\n.TP\n"), "{page}");
    assert!(page.contains("Required.\n.SS [b]\n.TP\n\\fBa\\fR"), "{page}");
}

#[test]
fn links_become_installed_paths() {
    let link = |text: &str| render(&format!("See {text}.\n\n{TABLE}"));
    for (text, expected) in [
        (
            "[security.md](security.md#enable-the-remote-api)",
            "See \\fI/usr/share/doc/lvs\\-agent/security.md\\fR, \"Enable the remote API\".\n",
        ),
        (
            "[examples](../examples/README.md)",
            "See \\fI/usr/share/doc/lvs\\-agent/examples/\\fR.\n",
        ),
        ("[README](../README.md)", "See README (\\fI/usr/share/doc/lvs\\-agent/README.md\\fR).\n"),
        ("[how](failover.md)", "See how (\\fI/usr/share/doc/lvs\\-agent/failover.md\\fR).\n"),
        ("[there](https://a.org/)", "See there <https://a.org/>.\n"),
        ("[below](#after)", "See below.\n"),
    ] {
        let page = link(text).unwrap();
        assert!(page.contains(expected), "{expected}\nis not in\n{page}");
    }
    for (text, expected) in [
        ("[x](absent.md)", concat!("docs/agent-config.md:8: cannot read docs/", "absent.md")),
        ("[x](security.md#absent)", "docs/security.md has no heading for #absent"),
        ("[x](../Cargo.toml)", "the link to ../Cargo.toml does not point to a document"),
    ] {
        let error = format!("{:#}", link(text).expect_err(text));
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn malformed_document_fails_with_its_line() {
    let text = format!("# Configuration\n\n## Key\n{TABLE}");
    let stamp = Stamp { date: String::new(), version: String::new() };
    let missing = page(&super::super::workspace_root(), &text, &FORMATS[0], &stamp, &[])
        .unwrap_err()
        .to_string();
    assert_eq!(missing, "docs/agent-config.md has no section `## Keys`");
    for (section, expected) in [
        ("Text.\n", "the section `## Keys` has no table".to_owned()),
        ("**`[a]`**\n\nText.\n", "docs/agent-config.md:10: a table of keys is due here".to_owned()),
        ("**`[a]`**\n\n- p\n", "docs/agent-config.md:8: no table of keys follows".to_owned()),
        ("**`[a]`**\n", "docs/agent-config.md:8: no table of keys follows".to_owned()),
        (
            "| key | what |\n|---|---|\n| `a` | b |\n",
            "docs/agent-config.md:8: the columns are not key, default, description".to_owned(),
        ),
        (
            &format!("{TABLE}| b | c | d |\n"),
            "docs/agent-config.md:11: a row without a key".to_owned(),
        ),
        (
            &format!("{TABLE}| `b` | | d |\n"),
            "docs/agent-config.md:11: a row with an empty cell".to_owned(),
        ),
        (
            &format!("{TABLE}\n> quoted\n"),
            "docs/agent-config.md:12: the generator of man pages does not know".to_owned(),
        ),
    ] {
        let error = error(section);
        assert!(error.contains(&expected), "{section}: {error}");
    }
}

//! Tests of section 5 pages generated from small documents.

use super::*;

const TABLE: &str = "| key | default | description |\n|---|---|---|\n| `a` | required | This. |\n";

fn render(section: &str) -> Result<String> {
    let text =
        format!("# Configuration\nFor all.\n\n\n\n\n## Keys\n{section}\n## After\nThe end.\n");
    let stamp = Stamp { date: "2026-01-02".to_owned(), version: "1.2.3".to_owned() };
    page(
        &super::super::workspace_root(),
        &[text],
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
        "See `lvs-agent init`.\n<!-- x -->\n\n{TABLE}\n```toml\na = 1\n\n```\nLater.\n\n- p\n"
    ))
    .unwrap();
    let expected = ".TH AGENT.TOML 5 \"2026-01-02\" \"lvs\\-agent 1.2.3\" \"File Formats\"\n.ad l\n\
        .nh\n.nr HY 0\n.SH NAME\nagent.toml \\- configuration of one node of an lvs\\-agent \
        cluster\n.SH DESCRIPTION\nFor all.\n.SH KEYS\nSee \\fBlvs\\-agent init\\fR.\n\
        .TP\n\\fBa\\fR\nThis.\n.br\nRequired.\n.PP\n.EX\na = 1\n\n.EE\n.PP\nLater.\n\
        .IP \\(bu 2\np\n.SH AFTER\nThe end.\n.SH FILES\n\\fI/etc/lvs\\-agent/agent.toml\\fR\n\
        .SH \"SEE ALSO\"\n\
        \\fBcluster.toml\\fR(5), \\fBlvs\\-agent\\fR(8), \\fBlvs\\-agent\\-init\\fR(8)\n";
    assert_eq!(page, expected);
}

#[test]
fn toml_table_gets_a_subsection_with_defaults() {
    let page =
        render(&format!("### `[[vip]]`\nAddresses.\n\n{TABLE}| `b` | `3` | That. |\n")).unwrap();
    assert!(page.contains(".SH KEYS\n.SS [[vip]]\nAddresses.\n.TP\n"), "{page}");
    assert!(page.contains("\\fBb\\fR\nThat.\n.br\nDefault: \\fB3\\fR.\n"), "{page}");
}

#[test]
fn links_become_installed_paths() {
    let link = |text: &str| render(&format!("See {text}.\n\n{TABLE}"));
    for (text, expected) in [
        (
            "[conditions.md](conditions.md#json-fields)",
            "See \\fI/usr/share/doc/lvs\\-agent/conditions.md\\fR, \"JSON fields\".\n",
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
    for (section, expected) in [
        (
            "| key | what |\n|---|---|\n| `a` | b |\n",
            "docs/agent-config.md:8: the columns are not key, default, description".to_owned(),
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

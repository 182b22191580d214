//! The files of the web page, embedded in the binary.

/// Allows nothing but the page's own files and data, and no string to be parsed as HTML.
pub const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
     img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors \
     'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The path, content type and content of each file.
pub const ASSETS: &[(&str, &str, &str)] = &[
    ("/", "text/html; charset=utf-8", include_str!("../web/index.html")),
    ("/style.css", "text/css; charset=utf-8", include_str!("../web/style.css")),
    ("/icon.svg", "image/svg+xml", include_str!("../web/icon.svg")),
    ("/main.js", SCRIPT, include_str!("../web/main.js")),
    ("/banner.js", SCRIPT, include_str!("../web/banner.js")),
    ("/chart.js", SCRIPT, include_str!("../web/chart.js")),
    ("/details.js", SCRIPT, include_str!("../web/details.js")),
    ("/dom.js", SCRIPT, include_str!("../web/dom.js")),
    ("/events.js", SCRIPT, include_str!("../web/events.js")),
    ("/format.js", SCRIPT, include_str!("../web/format.js")),
    ("/nodes.js", SCRIPT, include_str!("../web/nodes.js")),
    ("/services.js", SCRIPT, include_str!("../web/services.js")),
    ("/summary.js", SCRIPT, include_str!("../web/summary.js")),
    ("/vips.js", SCRIPT, include_str!("../web/vips.js")),
    ("/widgets.js", SCRIPT, include_str!("../web/widgets.js")),
];

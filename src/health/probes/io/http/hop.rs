//! One request of a chain of redirects, and the request that a redirect leads to. Pure.
//!
//! A probe judges one server, so every hop goes to that server's address. Another host name is
//! another virtual host there, and gets no credentials.

use lvs_model::check::{
    http::{HttpCheck, HttpRequest, authority},
    secret::is_public_header,
    tls::TlsCheck,
};
use std::{
    borrow::Cow,
    net::{IpAddr, SocketAddr},
};
use url::{Position, Url};

/// Longest `Location` that is followed.
const MAX_LOCATION_BYTES: usize = 8 << 10;

const BAD_LOCATION: &str = "has a Location that is not an HTTP URL";
const OTHER_MACHINE: &str =
    "redirects to another machine, which checks do not follow: add the code to `status`";
const BODY_ELSEWHERE: &str = "would send the body to another host";
const TUNNEL: &str = "redirects to HTTPS, which checks cannot request through a proxy";

/// A request, and where it is sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Hop<'a> {
    pub(super) address: SocketAddr,
    pub(super) tls: Option<Cow<'a, TlsCheck>>,
    /// The `Host` header.
    pub(super) host: String,
    pub(super) request: Cow<'a, HttpRequest>,
    pub(super) selects_role: bool,
    /// The check's TLS settings, for a later HTTPS hop.
    settings: Option<&'a TlsCheck>,
}

impl<'a> Hop<'a> {
    pub(super) fn first(
        address: SocketAddr,
        check: &'a HttpCheck,
        request: &'a HttpRequest,
    ) -> Self {
        let host = match request.host.as_deref().or(authority(&request.path)) {
            Some(host) => host.to_owned(),
            None if address.port() == default_port(check.tls.is_some()) && address.is_ipv4() => {
                address.ip().to_string()
            }
            None => address.to_string(),
        };
        let settings = check.tls.as_ref();
        Self {
            address,
            tls: settings.map(Cow::Borrowed),
            host,
            request: Cow::Borrowed(request),
            selects_role: false,
            settings,
        }
    }

    /// The host without its port.
    pub(super) fn host_name(&self) -> &str {
        self.host
            .rsplit_once(':')
            .filter(|(_, port)| !port.contains(']'))
            .map_or(&self.host, |(name, _)| name)
    }

    /// The parts of the request that may be credentials.
    pub(super) fn secrets(&self) -> Vec<&[u8]> {
        let HttpRequest { path, headers, send, .. } = &*self.request;
        let parameters = path.split_once(['?', ';']).map(|(_, parameters)| parameters);
        headers
            .values()
            .chain(send)
            .map(String::as_str)
            .chain(parameters)
            .map(str::as_bytes)
            .collect()
    }

    /// The next hop. The error continues the sentence "status 302 …".
    pub(super) fn redirected(self, status: u16, location: &[u8]) -> Result<Self, &'static str> {
        let is_proxied = authority(&self.request.path).is_some();
        let base = match (is_proxied, &self.tls) {
            (true, _) => self.request.path.clone(),
            (false, None) => format!("http://{}{}", self.host, self.request.path),
            (false, Some(_)) => format!("https://{}{}", self.host, self.request.path),
        };
        let base = Url::parse(&base).map_err(|_| BAD_LOCATION)?;
        let url = Some(location).filter(|location| location.len() <= MAX_LOCATION_BYTES);
        let url = url.and_then(|location| base.join(&String::from_utf8_lossy(location)).ok());
        let url = url.filter(|url| matches!(url.scheme(), "http" | "https")).ok_or(BAD_LOCATION)?;
        let was_tls = base.scheme() == "https";
        let is_tls = url.scheme() == "https";
        let port = url.port().unwrap_or(default_port(is_tls));
        let host = url[Position::BeforeHost..Position::AfterPort].to_owned();
        let path = &url[Position::BeforePath..Position::AfterQuery];
        let is_same_name = url.host() == base.host();
        // Behind NAT, a server may name either the clients' port or its own.
        let is_same_port =
            is_tls == was_tls && (url.port() == base.port() || port == self.address.port());

        let mut request = self.request.clone().into_owned();
        if (status == 303 && request.method != "HEAD")
            || (matches!(status, 301 | 302) && request.method == "POST")
        {
            request.method = "GET".to_owned();
            request.send = None;
            request.headers.retain(|name, _| !name.starts_with("content-"));
        }
        if !(is_same_name && (is_same_port || (is_tls && !was_tls))) {
            if request.send.is_some() {
                return Err(BODY_ELSEWHERE);
            }
            let is_for_proxy = |name: &str| is_proxied && name == "proxy-authorization";
            let HttpRequest { headers, header_files, .. } = &mut request;
            headers.retain(|name, _| {
                is_for_proxy(name) || (is_public_header(name) && !header_files.contains_key(name))
            });
        }

        if is_proxied {
            request.path = format!("http://{host}{path}");
            return if is_tls {
                Err(TUNNEL)
            } else {
                Ok(Self { host, request: Cow::Owned(request), ..self })
            };
        }
        let named_address =
            url.host_str().unwrap_or_default().trim_matches(['[', ']']).parse::<IpAddr>().ok();
        if !is_same_name && named_address.is_some_and(|address| address != self.address.ip()) {
            return Err(OTHER_MACHINE);
        }
        let address =
            if is_same_port { self.address } else { SocketAddr::new(self.address.ip(), port) };
        let mut tls = self.tls.as_deref().or(self.settings).cloned().unwrap_or_default();
        tls.server_name = tls.server_name.filter(|_| is_same_name);
        path.clone_into(&mut request.path);
        let tls = is_tls.then_some(Cow::Owned(tls));
        Ok(Self { address, tls, host, request: Cow::Owned(request), ..self })
    }
}

const fn default_port(is_tls: bool) -> u16 {
    if is_tls { 443 } else { 80 }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The port, request line and host of the next hop, and whether it has the credential.
    fn next(
        request: HttpRequest,
        status: u16,
        location: &str,
    ) -> Result<(String, bool), &'static str> {
        let headers =
            [("x-api-key".to_owned(), "k".to_owned()), ("accept".to_owned(), "a".to_owned())]
                .into();
        let check =
            HttpCheck::from(HttpRequest { headers, host: Some("shop".to_owned()), ..request });
        let hop = Hop::first("10.0.0.1:8080".parse().unwrap(), &check, &check.request)
            .redirected(status, location.as_bytes())?;
        let HttpRequest { method, path, headers, .. } = &*hop.request;
        assert!(hop.address.ip().to_string() == "10.0.0.1" && headers.contains_key("accept"));
        let tls = if hop.tls.is_some() { " TLS" } else { "" };
        Ok((
            format!("{}{tls} {method} {path} {}", hop.address.port(), hop.host),
            headers.contains_key("x-api-key"),
        ))
    }

    #[test]
    fn credentials_stay_with_their_host() {
        for (location, expected) in [
            ("/x?y#z", Ok(("8080 GET /x?y shop", true))),
            ("../d é", Ok(("8080 GET /d%20%C3%A9 shop", true))),
            ("./", Ok(("8080 GET /a/ shop", true))),
            ("?n=http://x", Ok(("8080 GET /a/b?n=http://x shop", true))),
            ("HTTP://SHOP", Ok(("8080 GET / shop", true))),
            ("http://shop:8080/x", Ok(("8080 GET /x shop:8080", true))),
            ("https://shop/x", Ok(("443 TLS GET /x shop", true))),
            ("http://shop:81/", Ok(("81 GET / shop:81", false))),
            ("//www.shop?x", Ok(("8080 GET /?x www.shop", false))),
            ("http://shop@evil/", Ok(("8080 GET / evil", false))),
            ("http://10.0.0.1/", Ok(("8080 GET / 10.0.0.1", false))),
            ("http://10.0.0.2/", Err(OTHER_MACHINE)),
            ("http://[fd00::1]/", Err(OTHER_MACHINE)),
            ("ftp://shop/", Err(BAD_LOCATION)),
            ("http://shop:99999/", Err(BAD_LOCATION)),
            ("/a\r\nX: y", Ok(("8080 GET /aX:%20y shop", true))),
        ] {
            assert_eq!(
                next(HttpRequest::get("/a/b?c"), 302, location),
                expected.map(|(hop, kept)| (hop.to_owned(), kept))
            );
        }
    }

    #[test]
    fn a_body_is_dropped_or_stays_with_its_host() {
        let post = || HttpRequest {
            method: "POST".to_owned(),
            send: Some("pw".to_owned()),
            ..HttpRequest::get("/")
        };
        assert_eq!(next(post(), 302, "//other/x"), Ok(("8080 GET /x other".to_owned(), false)));
        assert_eq!(next(post(), 307, "/x"), Ok(("8080 POST /x shop".to_owned(), true)));
        assert_eq!(next(post(), 308, "//other/x"), Err(BODY_ELSEWHERE));
    }

    #[test]
    fn proxy_gets_the_redirected_url() {
        let proxied = || HttpRequest::get("http://a/b/c");
        assert_eq!(next(proxied(), 302, "d"), Ok(("8080 GET http://a/b/d a".to_owned(), true)));
        assert_eq!(
            next(proxied(), 302, "http://10.9.9.9"),
            Ok(("8080 GET http://10.9.9.9/ 10.9.9.9".to_owned(), false))
        );
        assert_eq!(next(proxied(), 302, "https://a/"), Err(TUNNEL));
    }

    #[test]
    fn a_downgrade_drops_credentials() {
        let request = HttpRequest {
            headers: [("cookie".to_owned(), "c".to_owned())].into(),
            ..HttpRequest::get("/")
        };
        let check = HttpCheck { tls: Some(TlsCheck::default()), ..request.into() };
        let hop = Hop::first("10.0.0.1:443".parse().unwrap(), &check, &check.request)
            .redirected(302, b"http://10.0.0.1/")
            .unwrap();
        assert_eq!((hop.address.port(), hop.tls, hop.request.headers.len()), (80, None, 0));
    }
}

//! Decides whether a request names this listener and carries its password.

use data_encoding::BASE64;
use lvs_base::text::{characters::Unreadable, decode};
use std::net::{Ipv4Addr, Ipv6Addr};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

const MAX_PASSWORD_BYTES: usize = 1024;

/// Returns true if a `Host` header has an address, `localhost`, or a name that `is_own` accepts.
///
/// A web page can point its own domain at this listener and then read the responses (DNS
/// rebinding). Its requests name that domain. The port is ignored, since tunnels change it.
pub fn is_known_host(header: &str, is_own: impl Fn(&str) -> bool) -> bool {
    let host = match header.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => header,
    };
    if let Some(address) = host.strip_circumfix('[', ']') {
        return address.parse::<Ipv6Addr>().is_ok();
    }
    let name = host.trim_suffix('.').to_ascii_lowercase();
    name.parse::<Ipv4Addr>().is_ok() || name == "localhost" || is_own(&name)
}

/// The account that clients must present.
pub struct Login {
    password: Zeroizing<String>,
    /// `USER:PASSWORD`
    pair: Zeroizing<String>,
}

impl Login {
    /// Takes the password from the first line of `file`.
    ///
    /// # Errors
    /// The requirement that the file fails. It never quotes the content.
    pub fn new(user: &str, file: Vec<u8>) -> Result<Self, String> {
        let text = Zeroizing::new(decode(&Zeroizing::new(file)).content);
        if let Some((_, cause)) = Unreadable::find(text.trim_end()) {
            return Err(format!("it has {cause}"));
        }
        let password = text.lines().next().unwrap_or_default().trim();
        let is_illegal = |c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER;
        if !(1..=MAX_PASSWORD_BYTES).contains(&password.len()) || password.contains(is_illegal) {
            return Err(format!(
                "its first line must be the password, 1 to {MAX_PASSWORD_BYTES} bytes of Unicode \
                 text"
            ));
        }
        let pair = Zeroizing::new(format!("{user}:{password}"));
        Ok(Self { password: Zeroizing::new(password.to_owned()), pair })
    }

    /// Checks an `Authorization` header: basic (RFC 7617), or the password as a bearer token.
    pub fn accepts(&self, header: &[u8]) -> bool {
        let Some(space) = header.iter().position(|byte| *byte == b' ') else { return false };
        let scheme = &header[..space];
        let value = header[space..].trim_ascii();
        if scheme.eq_ignore_ascii_case(b"bearer") {
            return value.ct_eq(self.password.as_bytes()).into();
        }
        scheme.eq_ignore_ascii_case(b"basic")
            && BASE64.decode(value).is_ok_and(|pair| pair.ct_eq(self.pair.as_bytes()).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_and_own_names_are_known() {
        let is_known = |header| is_known_host(header, |name| name == "lb1.example.org");
        for host in ["10.0.0.11", "10.0.0.11:80", "[::1]", "[::1]:7480", "LB1.example.org.:1"] {
            assert!(is_known(host), "{host}");
        }
        for host in [
            "",
            "example.net",
            "localhost.example.net",
            "127.0.0.1.example.net:7480",
            "localhost:80@example.net",
            "lb1.example.org.example.net",
            "[example.net]",
        ] {
            assert!(!is_known(host), "{host}");
        }
    }

    fn basic(pair: &str) -> String {
        format!("Basic {}", BASE64.encode(pair.as_bytes()))
    }

    #[test]
    fn password_works_however_its_file_is_saved() {
        let utf16 = "\u{feff}s3:crét\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let utf8 = ["s3:crét", "s3:crét \n\n", "\u{feff}s3:crét\r\n"].map(Vec::<u8>::from);
        for file in utf8.into_iter().chain([utf16]) {
            let login = Login::new("ops", file).unwrap();
            assert!(login.accepts(basic("ops:s3:crét").as_bytes()));
            assert!(login.accepts("bearer s3:crét".as_bytes()));
        }
    }

    #[test]
    fn wrong_credentials_and_empty_passwords_are_refused() {
        let login = Login::new("ops", b"secret".to_vec()).unwrap();
        let pairs = ["ops:", "ops:secre", "ops:secrets", "other:secret", "secret"].map(basic);
        let others = ["", "Basic", "Basic !", "Bearer ", "Bearer secre", "Digest secret"];
        for header in pairs.iter().map(String::as_str).chain(others) {
            assert!(!login.accepts(header.as_bytes()), "{header}");
        }
        for file in [&b""[..], b" \nsecret", b"caf\xe9"] {
            assert!(Login::new("ops", file.to_vec()).is_err());
        }
    }

    #[test]
    fn unreadable_password_file_names_the_cause() {
        for (file, cause) in
            [("s\0e\0c\0\n\0", "a NUL byte"), ("secret\rnote", "a carriage return")]
        {
            assert!(
                Login::new("ops", file.into()).is_err_and(|why| why.contains(cause)),
                "{file:?}"
            );
        }
    }
}

//! Names of nodes, VIP groups, services, real servers, zones, remote identities and check scripts.
//!
//! A name is one pointer wide, because many tables hold one per real server.
//!
//! Node, zone and identity names are lower case: they appear in certificates or come from host
//! names, so user input is folded when it is parsed. Other names keep their case, because scripts
//! written for keepalived expect `VI_1`. Equality is exact; `matches` is for user lookups.

use arcstr::ArcStr;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{fmt, marker::PhantomData, str::FromStr};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{0}` is not a name: use 1 to 63 of a-z, 0-9, `-`, `_` and `.`, starting with a letter or \
     digit"
)]
pub struct BadName(pub String);

impl BadName {
    pub fn new(text: &str) -> Self {
        Self(text.chars().take(80).collect())
    }
}

fn has_capitals(text: &str) -> bool {
    text.bytes().any(|byte| byte.is_ascii_uppercase())
}

#[derive(PartialEq, Eq)]
enum Case {
    Lower,
    Any,
}

fn check(text: &str, case: Case) -> Result<(), BadName> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    let is_name = text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.len() <= 63
        && text.bytes().all(legal);
    if is_name && (case == Case::Any || !has_capitals(text)) {
        Ok(())
    } else {
        Err(BadName::new(text))
    }
}

/// Parses a name without an intermediate `String`, since every lease message names its groups.
struct NameVisitor<N>(PhantomData<N>);

impl<N: FromStr<Err = BadName>> de::Visitor<'_> for NameVisitor<N> {
    type Value = N;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<N, E> {
        text.parse().map_err(E::custom)
    }
}

macro_rules! name {
    ($(#[$doc:meta])* $type:ident, $case:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, JsonSchema)]
        pub struct $type(#[schemars(with = "String")] ArcStr);

        impl $type {
            pub fn as_str(&self) -> &str {
                &self.0
            }

            /// Case-insensitive comparison.
            pub fn matches(&self, other: &Self) -> bool {
                self.0.eq_ignore_ascii_case(&other.0)
            }
        }

        impl FromStr for $type {
            type Err = BadName;
            fn from_str(text: &str) -> Result<Self, BadName> {
                check(text, Case::$case).map(|()| Self(text.into()))
            }
        }

        impl TryFrom<String> for $type {
            type Error = BadName;
            fn try_from(text: String) -> Result<Self, BadName> {
                check(&text, Case::$case).map(|()| Self(text.into()))
            }
        }

        impl From<$type> for String {
            fn from(name: $type) -> String {
                name.as_str().to_owned()
            }
        }

        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserializer.deserialize_str(NameVisitor(PhantomData))
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }
    };
}

name!(
    /// The unique name of a cluster node.
    NodeName,
    Lower
);
name!(
    /// A VIP group: addresses that always move together.
    VipName,
    Any
);
name!(
    /// A sync group: VRRP groups that move together.
    SyncName,
    Any
);
name!(
    /// A virtual service.
    ServiceName,
    Any
);
name!(
    /// A real server, unique within its service.
    ServerName,
    Any
);

name!(
    /// A pool of real servers that services share.
    PoolName,
    Any
);
name!(
    /// A health check that services share.
    CheckName,
    Any
);
name!(
    /// The name of a node label, such as `role`.
    LabelName,
    Lower
);
name!(
    /// The value of a node label, such as `web`.
    LabelValue,
    Lower
);
name!(
    /// A failure domain such as a room, rack or power feed. Voters are spread across zones.
    ZoneName,
    Lower
);
name!(
    /// A remote administrator or monitoring system, unique in the cluster.
    IdentityName,
    Lower
);
name!(
    /// A track: a local resource that a node monitors. Unique on that node.
    TrackName,
    Any
);
name!(
    /// A check script, looked up in each node's own script directory. The name cannot contain `/`
    /// or start with a dot.
    ScriptName,
    Any
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_names_are_lower_case_and_bounded() {
        assert!("web-1.a_b".parse::<NodeName>().is_ok());
        for bad in ["", "-a", "A", "a b", "a/b", &"x".repeat(64)] {
            assert!(bad.parse::<NodeName>().is_err(), "{bad:?} was accepted");
        }
    }

    #[test]
    fn group_name_keeps_its_case() {
        let name: VipName = "VI_1".parse().unwrap();
        assert!(name.matches(&"vi_1".parse().unwrap()) && name.as_str() == "VI_1");
        let json =
            serde_json::to_string(&std::collections::BTreeMap::from([(&name, &name)])).unwrap();
        assert_eq!(json, r#"{"VI_1":"VI_1"}"#);
    }
}

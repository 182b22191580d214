//! Lets any crate change the log filter of its process, without knowing how the log is set up.

use std::sync::OnceLock;

type Setter = Box<dyn Fn(&str) + Send + Sync>;

static SETTER: OnceLock<Setter> = OnceLock::new();

/// Registers the function that [`set`] calls. Only the first one counts.
pub fn register(setter: impl Fn(&str) + Send + Sync + 'static) {
    SETTER.get_or_init(|| Box::new(setter));
}

/// Applies `log` of agent.toml, unless the process has a fixed filter.
pub fn set(filter: &str) {
    if let Some(setter) = SETTER.get() {
        setter(filter);
    }
}

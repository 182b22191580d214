//! The levels that keys of the cluster file need.

use crate::cluster;
use lvs_model::{Level, codec};

#[test]
fn new_keys_of_checks_need_level_3() {
    for keys in [
        "type = 'tcp', timeout = '5s'",
        "type = 'tcp', retry = '3s'",
        "type = 'tcp', proxy_protocol = 2",
        "type = 'tcp', steps = [{ send = { file = 'a' } }]",
        "type = 'tcp', tls = true, ca = '/a', verify_name = false",
        "type = 'http', follow_redirects = true",
        "type = 'http', headers = { cookie = { file = 'a' } }",
        "type = 'http', method = 'PUT', send = { file = 'a' }",
        "type = 'script', script = 'a', args = ['-p', { file = 'a' }]",
    ] {
        let vip = "vip = [{ name = 'v', interface = 'eth0', addresses = ['10.0.0.100'] }]";
        let text = format!(
            "{vip}\ndefaults = {{ drain_failed = '0s', fail_open = false }}\n\
             service = [{{ name = 's', vip = 'v', port = 80, check = {{ {keys} }} }}]"
        );
        let rules = cluster::parse("c.toml", &text).unwrap();
        assert_eq!(cluster::parse("c.toml", &cluster::to_toml(&rules)).unwrap(), rules);
        assert_eq!(
            [2, 3].map(|level| codec::encode_at(&rules, Level(level), 1 << 20).is_ok()),
            [false, true],
            "{keys}"
        );
    }
}

//! Keeps name lookups away from the machine's NSS modules (nsswitch.conf(5)).
//!
//! A statically linked glibc loads those modules together with the machine's C library, and
//! crashes unless that is the version it was built with. `files` and `dns` are built in since
//! glibc 2.34. A dynamically linked program is safe, and follows nsswitch.conf.

/// Limits all lookups to the files in /etc and DNS. Call it before starting a thread.
pub fn use_built_in_sources() {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    {
        use std::ffi::{c_char, c_int};
        unsafe extern "C" {
            /// Declared in nss.h.
            fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
        }
        let files = [c"services", c"protocols", c"passwd", c"group", c"initgroups"];
        let databases = files.map(|database| (database, c"files"));
        for (database, sources) in databases.into_iter().chain([(c"hosts", c"files dns")]) {
            // SAFETY: both arguments are static C strings. It fails only for an unknown database.
            unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
        }
    }
}

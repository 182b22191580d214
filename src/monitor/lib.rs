//! The read-only HTTP listener: metrics, liveness and the web page.

//! Converts other tools' configurations to a rule set. Pure.
//!
//! [`ipvsadm`] parses the output of `ipvsadm -S` and `ipvsadm -L`, and scripts that call ipvsadm.

pub(crate) mod ipvsadm;

//! The invariants. `heal` combines those that apply to a cluster without faults. `edits` and
//! `disks` play the steps that `files` and `cluster` judge one by one.

pub mod cluster;
pub mod disks;
pub mod durability;
pub mod edits;
pub mod files;
pub mod heal;
pub mod holder;
pub mod kernel;
pub mod logs;
pub mod planned;
pub mod quiet;
pub mod service;
pub mod survival;
pub mod tenure;
pub mod truth;

//! Derives the inputs of each task from the outputs of the others.

pub mod assignment_cache;
pub mod observers_task;

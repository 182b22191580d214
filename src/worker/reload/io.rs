//! What a reload keeps for later workers.

pub mod agent_file;
pub mod file_record;
pub mod memory;
pub mod records;

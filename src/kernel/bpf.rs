//! Names the instructions of classic BPF, for socket filters (Linux's networking/filter.rst).

pub const LOAD_WORD: u16 = 0x20;
pub const LOAD_HALF: u16 = 0x28;
pub const LOAD_BYTE: u16 = 0x30;
pub const LOAD_HALF_AFTER_X: u16 = 0x48;
pub const LOAD_BYTE_AFTER_X: u16 = 0x50;
pub const SET_X_TO_IPV4_LENGTH: u16 = 0xb1;
pub const AND: u16 = 0x54;
pub const OR: u16 = 0x44;
pub const JUMP: u16 = 0x05;
pub const JUMP_IF_EQUAL: u16 = 0x15;
pub const JUMP_IF_ABOVE: u16 = 0x25;
pub const RETURN: u16 = 0x06;

// Loading from these offsets reads what the kernel knows about the packet (`SKF_AD_*`).
pub const PROTOCOL: u32 = 0xffff_f000;
pub const PACKET_TYPE: u32 = PROTOCOL + 4;
pub const INTERFACE_INDEX: u32 = PROTOCOL + 8;
pub const HAS_VLAN_TAG: u32 = PROTOCOL + 48;

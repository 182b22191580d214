//! The numbers of `include/uapi/linux/netfilter/nf_tables.h` that libc lacks, and message types.

const fn message(kind: i32) -> u16 {
    (libc::NFNL_SUBSYS_NFTABLES << 8 | kind) as u16
}

pub const NEW_TABLE: u16 = message(libc::NFT_MSG_NEWTABLE);
pub const GET_TABLE: u16 = message(libc::NFT_MSG_GETTABLE);
pub const DELETE_TABLE: u16 = message(libc::NFT_MSG_DELTABLE);
pub const NEW_CHAIN: u16 = message(libc::NFT_MSG_NEWCHAIN);
pub const GET_CHAIN: u16 = message(libc::NFT_MSG_GETCHAIN);
pub const DELETE_CHAIN: u16 = message(libc::NFT_MSG_DELCHAIN);
pub const NEW_RULE: u16 = message(libc::NFT_MSG_NEWRULE);
pub const GET_RULE: u16 = message(libc::NFT_MSG_GETRULE);
pub const DELETE_RULE: u16 = message(libc::NFT_MSG_DELRULE);
pub const NEW_SET: u16 = message(libc::NFT_MSG_NEWSET);
pub const GET_SET: u16 = message(libc::NFT_MSG_GETSET);
pub const DELETE_SET: u16 = message(libc::NFT_MSG_DELSET);
pub const NEW_ELEMENTS: u16 = message(libc::NFT_MSG_NEWSETELEM);
pub const GET_ELEMENTS: u16 = message(libc::NFT_MSG_GETSETELEM);
pub const DELETE_ELEMENTS: u16 = message(libc::NFT_MSG_DELSETELEM);
pub const GET_GENERATION: u16 = message(libc::NFT_MSG_GETGEN);

pub const NFT_TABLE_F_OWNER: i32 = 2;
pub const NFT_DYNSET_OP_DELETE: i32 = 2;
pub const NFT_EXTHDR_OP_TCPOPT: i32 = 1;
pub const NFT_PAYLOAD_L4CSUM_PSEUDOHDR: i32 = 1;
pub const NFT_RT_NEXTHOP4: i32 = 1;
pub const NFT_RT_NEXTHOP6: i32 = 2;
pub const NFT_FIB_RESULT_OIF: i32 = 1;
pub const NFT_FIB_RESULT_ADDRTYPE: i32 = 3;
pub const NFTA_FIB_F_SADDR: i32 = 1;
pub const NFTA_FIB_F_DADDR: i32 = 2;
pub const NFTA_FIB_F_IIF: i32 = 8;

/// `NFTA_*`: the types of attributes.
pub mod nfta {
    /// The table's name, in every message.
    pub const TABLE: u16 = 1;
    pub const TABLE_FLAGS: u16 = 2;
    pub const GEN_ID: u16 = 1;
    pub const LIST_ELEM: u16 = 1;
    pub const CHAIN_NAME: u16 = 3;
    pub const CHAIN_HOOK: u16 = 4;
    pub const CHAIN_POLICY: u16 = 5;
    pub const CHAIN_TYPE: u16 = 7;
    pub const HOOK_HOOKNUM: u16 = 1;
    pub const HOOK_PRIORITY: u16 = 2;
    pub const RULE_CHAIN: u16 = 2;
    pub const RULE_EXPRESSIONS: u16 = 4;
    pub const SET_NAME: u16 = 2;
    pub const SET_FLAGS: u16 = 3;
    pub const SET_KEY_TYPE: u16 = 4;
    pub const SET_KEY_LEN: u16 = 5;
    pub const SET_DATA_TYPE: u16 = 6;
    pub const SET_DATA_LEN: u16 = 7;
    pub const SET_DESC: u16 = 9;
    pub const SET_ID: u16 = 10;
    pub const SET_TIMEOUT: u16 = 11;
    pub const SET_GC_INTERVAL: u16 = 12;
    pub const SET_USERDATA: u16 = 13;
    pub const SET_DESC_SIZE: u16 = 1;
    pub const SET_ELEM_LIST_ELEMENTS: u16 = 3;
    pub const SET_ELEM_KEY: u16 = 1;
    pub const SET_ELEM_TIMEOUT: u16 = 4;
    pub const SET_ELEM_EXPIRATION: u16 = 5;
    pub const DATA_VALUE: u16 = 1;
    pub const DATA_VERDICT: u16 = 2;
    pub const VERDICT_CODE: u16 = 1;
    pub const VERDICT_CHAIN: u16 = 2;
    pub const EXPR_NAME: u16 = 1;
    pub const EXPR_DATA: u16 = 2;

    /// The register, in every expression that loads a value.
    pub const DREG: u16 = 1;
    pub const IMMEDIATE_DATA: u16 = 2;
    pub const CMP_SREG: u16 = 1;
    pub const CMP_OP: u16 = 2;
    pub const CMP_DATA: u16 = 3;
    pub const BITWISE_SREG: u16 = 1;
    pub const BITWISE_DREG: u16 = 2;
    pub const BITWISE_LEN: u16 = 3;
    pub const BITWISE_MASK: u16 = 4;
    pub const BITWISE_XOR: u16 = 5;
    pub const LOOKUP_SET: u16 = 1;
    pub const LOOKUP_SREG: u16 = 2;
    pub const LOOKUP_DREG: u16 = 3;
    pub const LOOKUP_FLAGS: u16 = 5;
    pub const DYNSET_SET_NAME: u16 = 1;
    pub const DYNSET_OP: u16 = 3;
    pub const DYNSET_SREG_KEY: u16 = 4;
    pub const DYNSET_SREG_DATA: u16 = 5;
    pub const DYNSET_TIMEOUT: u16 = 6;
    pub const PAYLOAD_BASE: u16 = 2;
    pub const PAYLOAD_OFFSET: u16 = 3;
    pub const PAYLOAD_LEN: u16 = 4;
    pub const PAYLOAD_SREG: u16 = 5;
    pub const PAYLOAD_CSUM_TYPE: u16 = 6;
    pub const PAYLOAD_CSUM_OFFSET: u16 = 7;
    pub const PAYLOAD_CSUM_FLAGS: u16 = 8;
    pub const EXTHDR_TYPE: u16 = 2;
    pub const EXTHDR_OFFSET: u16 = 3;
    pub const EXTHDR_LEN: u16 = 4;
    pub const EXTHDR_OP: u16 = 6;
    pub const EXTHDR_SREG: u16 = 7;
    pub const META_KEY: u16 = 2;
    pub const META_SREG: u16 = 3;
    pub const CT_KEY: u16 = 2;
    pub const CT_DIRECTION: u16 = 3;
    pub const RT_KEY: u16 = 2;
    pub const FIB_RESULT: u16 = 2;
    pub const FIB_FLAGS: u16 = 3;
}

//! Reads, writes and removes one table in the kernel.

use crate::{
    netlink::frame::Attributes,
    nftables::{
        NftError, NftSocket,
        batch::{in_table, number, text},
        encode::{DYNAMIC, Encoder, Existing, in_set},
        state::{Installed, TableContent},
        table::Table,
        uapi,
        uapi::nfta,
    },
};
use std::sync::Arc;

/// The number that grows by one with each nftables transaction.
pub fn generation(socket: &mut NftSocket) -> Result<Option<u32>, NftError> {
    let response = socket.get(uapi::GET_GENERATION, 0, &Attributes::default())?;
    Ok(response.and_then(|message| number(message, &[nfta::GEN_ID])))
}

/// A missing table reads as empty. No request grows with other tables or with the number of flows.
pub fn read(socket: &mut NftSocket, family: u8, name: &str) -> Result<TableContent, NftError> {
    let mut content = TableContent::default();
    let Some(table) = socket.get(uapi::GET_TABLE, family, &in_table(name))? else {
        return Ok(content);
    };
    content.flags = number(table, &[nfta::TABLE_FLAGS]).unwrap_or(0);
    for rule in list(socket, uapi::GET_RULE, family, &in_table(name))? {
        content.add_rule(&rule);
    }
    for chain in Vec::from_iter(content.rules.keys().cloned()) {
        let query = in_table(name).put_text(nfta::CHAIN_NAME, &chain);
        content.add_chain(socket.get(uapi::GET_CHAIN, family, &query)?.unwrap_or_default());
    }
    for set in list(socket, uapi::GET_SET, family, &in_table(name))? {
        if number(&set, &[nfta::SET_FLAGS]).unwrap_or(0).cast_signed() & DYNAMIC == 0 {
            let query = in_set(name, &text(&set, nfta::SET_NAME));
            for elements in list(socket, uapi::GET_ELEMENTS, family, &query)? {
                content.add_elements(&elements);
            }
        }
    }
    Ok(content)
}

/// Tells whether a set has any element, at a cost that does not grow with their number.
pub fn has_elements(family: u8, table: &str, set: &str) -> Result<bool, NftError> {
    let mut content = TableContent::default();
    for elements in
        NftSocket::open()?.first_objects(uapi::GET_ELEMENTS, family, &in_set(table, set))?
    {
        content.add_elements(&elements);
    }
    Ok(!content.elements.is_empty())
}

/// Writes a table atomically. Its dynamic sets keep their elements if possible.
pub fn write(table: &Arc<Table>) -> Result<Installed, NftError> {
    let socket = &mut NftSocket::open()?;
    if table.sets.iter().any(|set| set.dynamic.is_some()) {
        let existing = existing(socket, table)?;
        let wanted = TableContent::from_table(table);
        // An update cannot correct a chain's hook, and fails if a firewall flushes the ruleset.
        if let Ok(updated) = commit(socket, table, |encoder| encoder.update(&existing))
            && updated.content.hooks == wanted.hooks
            && updated.content.elements == wanted.elements
        {
            return Ok(updated);
        }
    }
    commit(socket, table, |encoder| encoder.replace())
}

/// Deletes a table if it exists.
pub fn remove(family: u8, name: &str) -> Result<(), NftError> {
    NftSocket::open()?.transact(|batch| batch.remove_table(family, name))
}

/// Reads the table back. Unless another transaction came between, that reading counts as intact
/// from now on, so a kernel that lists rules in an unknown way cannot cause a loop of rewrites.
fn commit(
    socket: &mut NftSocket,
    table: &Arc<Table>,
    encode: impl FnOnce(&mut Encoder<'_>),
) -> Result<Installed, NftError> {
    let expected = generation(socket)?.map(|before| before.wrapping_add(1));
    socket.transact(|batch| encode(&mut Encoder { batch, table }))?;
    let content = Arc::new(read(socket, table.family, &table.name)?);
    let is_undisturbed = generation(socket)? == expected;
    let known = if is_undisturbed { table.clone().into() } else { Installed::default() };
    Ok(Installed { content, ..known })
}

/// Chains and sets whose names change would pile up.
fn existing(socket: &mut NftSocket, table: &Table) -> Result<Existing, NftError> {
    if !table.has_changing_names {
        return Ok(Existing::default());
    }
    let mut names = |request, attribute| -> Result<Vec<String>, NftError> {
        let mut objects = list(socket, request, table.family, &in_table(&table.name))?;
        // The kernel lists the chains of all tables.
        objects.retain(|object| text(object, nfta::TABLE) == table.name);
        Ok(objects.iter().map(|object| text(object, attribute)).collect())
    };
    let chains = names(uapi::GET_CHAIN, nfta::CHAIN_NAME)?;
    Ok(Existing { chains, sets: names(uapi::GET_SET, nfta::SET_NAME)? })
}

/// Empty if the table or set in `query` does not exist.
pub fn list(
    socket: &mut NftSocket,
    request: u16,
    family: u8,
    query: &Attributes,
) -> Result<Vec<Vec<u8>>, NftError> {
    let mut objects = Vec::new();
    let listed = socket.list(request, family, query, |object| {
        objects.push(object.to_vec());
        Ok(())
    });
    match listed {
        Err(error) if error.errno() != Some(libc::ENOENT) => Err(error),
        _ => Ok(objects),
    }
}

//! Importers for the configuration files of other LVS tools.

//! A serializer that leaves out the fields that a level lacks, and refuses values that need them.

use super::{Container, Schema};
use serde::{
    Serialize, Serializer,
    ser::{
        Error, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
        SerializeTupleStruct, SerializeTupleVariant,
    },
};

/// Wraps a value, a serializer or one of its compound states, so that the schema reaches every
/// depth.
pub struct Writer<'a, T>(pub T, pub &'a Schema);

impl<T: Serialize + ?Sized> Serialize for Writer<'_, &T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(Writer(serializer, self.1))
    }
}

macro_rules! forward_primitives {
    ($($method:ident($kind:ty)),* $(,)?) => {$(
        fn $method(self, value: $kind) -> Result<S::Ok, S::Error> {
            self.0.$method(value)
        }
    )*};
}

impl<S: Serializer> Writer<'_, S> {
    fn allow_variant(&self, name: &'static str, variant: &str) -> Result<(), S::Error> {
        self.1.allow(Container::named(name), variant).map(drop).map_err(S::Error::custom)
    }
}

impl<'a, S: Serializer> Serializer for Writer<'a, S> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Writer<'a, S::SerializeSeq>;
    type SerializeTuple = Writer<'a, S::SerializeTuple>;
    type SerializeTupleStruct = Writer<'a, S::SerializeTupleStruct>;
    type SerializeTupleVariant = Writer<'a, S::SerializeTupleVariant>;
    type SerializeMap = Writer<'a, S::SerializeMap>;
    type SerializeStruct = FieldWriter<'a, S::SerializeStruct>;
    type SerializeStructVariant = FieldWriter<'a, S::SerializeStructVariant>;

    forward_primitives! {
        serialize_bool(bool), serialize_char(char), serialize_str(&str), serialize_bytes(&[u8]),
        serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64), serialize_i128(i128),
        serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64), serialize_u128(u128),
        serialize_f32(f32), serialize_f64(f64), serialize_unit_struct(&'static str),
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }

    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.0.serialize_unit()
    }

    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.0.serialize_none()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.0.serialize_some(&Writer(value, self.1))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.0.serialize_newtype_struct(name, &Writer(value, self.1))
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<Self::SerializeSeq, S::Error> {
        Ok(Writer(self.0.serialize_seq(len)?, self.1))
    }

    fn serialize_tuple(self, len: usize) -> Result<Self::SerializeTuple, S::Error> {
        Ok(Writer(self.0.serialize_tuple(len)?, self.1))
    }

    fn serialize_tuple_struct(
        self,
        name: &'static str,
        len: usize,
    ) -> Result<Self::SerializeTupleStruct, S::Error> {
        Ok(Writer(self.0.serialize_tuple_struct(name, len)?, self.1))
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Self::SerializeMap, S::Error> {
        Ok(Writer(self.0.serialize_map(len)?, self.1))
    }

    fn serialize_struct(
        self,
        name: &'static str,
        len: usize,
    ) -> Result<Self::SerializeStruct, S::Error> {
        Ok(FieldWriter {
            inner: self.0.serialize_struct(name, len)?,
            container: Container::named(name),
            schema: self.1,
        })
    }

    fn serialize_unit_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
    ) -> Result<S::Ok, S::Error> {
        self.allow_variant(name, variant)?;
        self.0.serialize_unit_variant(name, index, variant)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.allow_variant(name, variant)?;
        self.0.serialize_newtype_variant(name, index, variant, &Writer(value, self.1))
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Self::SerializeTupleVariant, S::Error> {
        self.allow_variant(name, variant)?;
        Ok(Writer(self.0.serialize_tuple_variant(name, index, variant, len)?, self.1))
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Self::SerializeStructVariant, S::Error> {
        self.allow_variant(name, variant)?;
        let inner = self.0.serialize_struct_variant(name, index, variant, len)?;
        Ok(FieldWriter {
            inner,
            container: Container { name, variant: Some(variant) },
            schema: self.1,
        })
    }
}

macro_rules! wrap_elements {
    ($($compound:ident: $($method:ident),+;)*) => {$(
        impl<C: $compound> $compound for Writer<'_, C> {
            type Ok = C::Ok;
            type Error = C::Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), C::Error> {
                self.0.$method(&Writer(value, self.1))
            })+

            fn end(self) -> Result<C::Ok, C::Error> {
                self.0.end()
            }
        }
    )*};
}

wrap_elements! {
    SerializeSeq: serialize_element;
    SerializeTuple: serialize_element;
    SerializeTupleStruct: serialize_field;
    SerializeTupleVariant: serialize_field;
    SerializeMap: serialize_key, serialize_value;
}

/// The fields of a struct or struct variant.
pub struct FieldWriter<'a, C> {
    inner: C,
    container: Container,
    schema: &'a Schema,
}

macro_rules! wrap_fields {
    ($($compound:ident),*) => {$(
        impl<C: $compound> $compound for FieldWriter<'_, C> {
            type Ok = C::Ok;
            type Error = C::Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), C::Error> {
                if self.schema.allow(self.container, name).map_err(C::Error::custom)? {
                    self.inner.serialize_field(name, &true)?;
                }
                self.inner.serialize_field(name, &Writer(value, self.schema))
            }

            fn skip_field(&mut self, name: &'static str) -> Result<(), C::Error> {
                match self.schema.find(self.container, name) {
                    Some(added) if added.level <= self.schema.level => self.inner.serialize_field(name, &false),
                    Some(_) => Ok(()),
                    None => Err(C::Error::custom(format!("{}.{name} is optional but has no level", self.container.name))),
                }
            }

            fn end(self) -> Result<C::Ok, C::Error> {
                self.inner.end()
            }
        }
    )*};
}

wrap_fields!(SerializeStruct, SerializeStructVariant);

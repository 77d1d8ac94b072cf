//! Parses the `fault` of a story. The error for an unknown name lists the current names in
//! alphabetical order and refers to the manual, which the derived `Deserialize` cannot do.
use std::fmt;

use serde::Deserialize;
use serde::de::value::{self, EnumAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, Deserializer, EnumAccess, Error, Visitor};
use surus_pure::problem::{Problem, problem};

use crate::fault::{FORMER_NAMES, Fault};

#[derive(Clone, Copy, Debug)]
pub(super) struct NamedFault(pub Fault);

impl<'de> Deserialize<'de> for NamedFault {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<NamedFault, D::Error> {
        deserializer.deserialize_enum("Fault", fault_names(), NamedFaultVisitor)
    }
}

struct NamedFaultVisitor;

impl<'de> Visitor<'de> for NamedFaultVisitor {
    type Value = NamedFault;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a fault")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, data: A) -> Result<NamedFault, A::Error> {
        let (KnownName(name), fields) = data.variant()?;
        let variant = EnumAccessDeserializer::new(Variant { name: &name, fields });
        Fault::deserialize(variant).map(NamedFault)
    }
}

/// The name of a variant of [`Fault`].
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct KnownName(String);

impl TryFrom<String> for KnownName {
    type Error = Problem;

    fn try_from(name: String) -> Result<KnownName, Problem> {
        let mut names = fault_names().to_vec();
        if names.contains(&name.as_str()) {
            return Ok(KnownName(name));
        }
        names.retain(|name| !FORMER_NAMES.contains(name));
        names.sort_unstable();
        Err(problem!(
            "unknown variant `{name}`; docs/reference/faults.md describes the faults, which are {}",
            names.join(", ")
        ))
    }
}

/// A variant whose name has already been read.
struct Variant<'a, F> {
    name: &'a str,
    fields: F,
}

impl<'de, F: serde::de::VariantAccess<'de>> EnumAccess<'de> for Variant<'_, F> {
    type Error = F::Error;
    type Variant = F;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, F), F::Error> {
        let name = seed.deserialize(StrDeserializer::<F::Error>::new(self.name))?;
        Ok((name, self.fields))
    }
}

/// Returns the names that the derived `Deserialize` of [`Fault`] accepts, including aliases.
fn fault_names() -> &'static [&'static str] {
    let mut names: &'static [&'static str] = &[];
    Fault::deserialize(NameCollector(&mut names)).ok();
    names
}

/// A deserializer that has no data, and records which variants it is asked for.
struct NameCollector<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for NameCollector<'_> {
    type Error = value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, value::Error> {
        Err(Error::custom("there is no data"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, value::Error> {
        *self.0 = variants;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

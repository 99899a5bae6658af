//! `#[derive(Wire)]` writes the codec of a type in `proto`. It calls the code that flatc generated, so a field that the
//! schema lacks, or has with another type, does not compile.
//!
//! | `#[wire(...)]` on | means |
//! |---|---|
//! | a struct: `table = ids::Link` | its table. With `kind = N` it is also a frame |
//! | an enum: `frames = request` | each variant is a frame, and a table of its name in that namespace |
//! | an enum: `union = ask::LeaderRequest, of = peer::Request` | each variant is a table of that union, the `body` of that table |
//! | a variant: `kind = N` | the number of its frame kind. The kind is named after namespace and table: `FrameKind::RequestHello` |
//! | a variant: `table = Name` | its table has another name |
//! | a variant: `body` | its frame has a body. The field `crc32` travels in the header |
//! | a variant: `nested` | it holds another enum of frames |
//! | a field: `name = place` | its name in the schema. Two fields with the same name are stored as one pair |
//! | a field: `with = sparse` | it is stored as that module of `wire::with` says |
//! | a field: `flat(a, b)` | it is a struct whose fields are in this table |
//! | a field: `parts(a, b)` | it is stored as these fields of the table |
//! | a field: `union` | it is the `body` |
//!
//! A field `is_x` is called `x` in the schema. A variant that holds one value without an attribute has that value's
//! table. Strings and lists are written in the order of their fields, so that order decides the bytes, though not what
//! they mean.

mod table;

use heck::{ToSnakeCase, ToUpperCamelCase};
use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::{Attribute, Data, DataEnum, DeriveInput, Error, Ident, LitInt, Path, Result, parse_quote};

use crate::table::TableCode;

/// Derives the flatbuffers codec of a message, and its frame kinds. The crate's comment lists the attributes.
#[proc_macro_derive(Wire, attributes(wire))]
pub fn wire(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    let input = syn::parse_macro_input!(input as DeriveInput);
    let code = derive(&input).unwrap_or_else(Error::into_compile_error);
    let scoped = quote! {
        #[allow(unused, non_shorthand_field_patterns, unused_qualifications, non_upper_case_globals)]
        const _: () = {
            use crate::frame::{FrameHeader, FrameKind, KindFacts};
            use crate::wire::{Arg, DecodeError, Encoder, Message, Offset, Put, Root, Take, root, with};
            #code
        };
    };
    scoped.into()
}

/// The attribute of a type or variant.
#[derive(Default)]
struct WireOptions {
    table: Option<Path>,
    frames: Option<Path>,
    union: Option<Path>,
    parent: Option<Path>,
    kind: Option<LitInt>,
    body: bool,
    nested: bool,
}

impl WireOptions {
    fn parse(attributes: &[Attribute]) -> Result<WireOptions> {
        let mut options = WireOptions::default();
        for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("wire")) {
            attribute.parse_nested_meta(|meta| {
                match meta.path.require_ident()?.to_string().as_str() {
                    "table" => options.table = Some(meta.value()?.parse()?),
                    "frames" => options.frames = Some(meta.value()?.parse()?),
                    "union" => options.union = Some(meta.value()?.parse()?),
                    "of" => options.parent = Some(meta.value()?.parse()?),
                    "kind" => options.kind = Some(meta.value()?.parse()?),
                    "body" => options.body = true,
                    "nested" => options.nested = true,
                    _ => return Err(meta.error("unknown option")),
                }
                Ok(())
            })?;
        }
        Ok(options)
    }
}

fn derive(input: &DeriveInput) -> Result<TokenStream> {
    let name = &input.ident;
    match (&input.data, WireOptions::parse(&input.attrs)?) {
        (Data::Struct(data), ref options @ WireOptions { table: Some(ref path), .. }) => {
            let table = TableCode::new(quote!(Self), &data.fields, path.clone(), false)?;
            let TableCode { pattern, put, take, .. } = &table;
            let frame = options.kind.as_ref().map(|_| frames(name, &[(options, &table)])).transpose()?;
            Ok(quote! {
                impl Put for #name {
                    type Out = Offset<crate::generated::#path<'static>>;
                    fn put(&self, encoder: &mut Encoder) -> Self::Out { let #pattern = self; #put }
                }
                impl Take<crate::generated::#path<'_>> for #name {
                    fn take(found: crate::generated::#path<'_>) -> Result<Self, DecodeError> { Ok(#take) }
                }
                #frame
            })
        }
        (Data::Enum(data), WireOptions { frames: Some(namespace), .. }) => {
            let variants = variants(data, &namespace.segments[0].ident)?;
            frames(name, &variants.iter().map(|(options, table)| (options, table)).collect::<Vec<_>>())
        }
        (Data::Enum(data), WireOptions { union: Some(path), parent: Some(parent), .. }) => {
            Ok(union(name, &variants(data, &path.segments[0].ident)?, &path, &parent))
        }
        _ => Err(Error::new_spanned(name, "a struct needs `table`; an enum needs `frames`, or `union` and `of`")),
    }
}

fn variants(data: &DataEnum, namespace: &Ident) -> Result<Vec<(WireOptions, TableCode)>> {
    let variant = |variant: &syn::Variant| {
        let name = &variant.ident;
        let options = WireOptions::parse(&variant.attrs)?;
        let table = options.table.as_ref().map_or(name, |table| &table.segments[0].ident);
        let table =
            TableCode::new(quote!(Self::#name), &variant.fields, parse_quote!(#namespace::#table), options.body)?;
        Ok((options, table))
    };
    data.variants.iter().map(variant).collect()
}

/// The frame kinds of a type, and its `Message`.
fn frames(name: &Ident, tables: &[(&WireOptions, &TableCode)]) -> Result<TokenStream> {
    let [mut constants, mut kinds, mut puts, mut takes]: [Vec<TokenStream>; 4] = Default::default();
    let mut otherwise = quote!(Err(DecodeError::KindUnexpected { kind: header.kind() }));
    for (options, TableCode { path, pattern, put, take }) in tables {
        if options.nested {
            puts.push(quote!(#pattern => value.put_frame(encoder)));
            otherwise = quote!(Message::take_frame(header, meta).map(|value| #pattern));
            continue;
        }
        let code = options.kind.as_ref().ok_or_else(|| Error::new_spanned(path, "a frame needs `kind`"))?;
        let text: String = path.segments.iter().map(|part| part.ident.to_string().to_upper_camel_case()).collect();
        let kind = format_ident!("{text}");
        let has_body = options.body;
        let crc32 = if has_body { quote!(*crc32) } else { quote!(0) };
        let doc = format!("A frame with a `{name}`.");
        constants.push(quote!(#[doc = #doc] pub const #kind: FrameKind = FrameKind(#code);));
        kinds.push(quote!(KindFacts { kind: FrameKind::#kind, name: #text, has_body: #has_body }));
        puts.push(quote!(#pattern => (FrameKind::#kind, #put.as_union_value(), #crc32)));
        takes.push(quote!(FrameKind::#kind => { let found = root::<crate::generated::#path<'_>>(meta)?; Ok(#take) }));
    }
    Ok(quote! {
        impl FrameKind { #(#constants)* }
        impl #name { pub(crate) const KINDS: &[KindFacts] = &[#(#kinds),*]; }
        impl Message for #name {
            fn put_frame(&self, encoder: &mut Encoder) -> (FrameKind, Root, u32) { match self { #(#puts),* } }
            fn take_frame(header: &FrameHeader, meta: &[u8]) -> Result<Self, DecodeError> {
                match header.kind() { #(#takes)* _ => #otherwise }
            }
        }
    })
}

/// A union is written as its type and its table, and read from the table whose `body` it is.
fn union(name: &Ident, variants: &[(WireOptions, TableCode)], union: &Path, parent: &Path) -> TokenStream {
    let mut puts = Vec::new();
    let mut takes = Vec::new();
    for (_, TableCode { path, pattern, put, take }) in variants {
        let table = &path.segments[1].ident;
        let accessor = format_ident!("body_as_{}", table.to_string().to_snake_case());
        puts.push(quote!(#pattern => (crate::generated::#union::#table, #put.as_union_value())));
        takes.push(quote!(crate::generated::#union::#table if let Some(found) = parent.#accessor() => Ok(#take)));
    }
    quote! {
        impl Put for #name {
            type Out = (crate::generated::#union, Root);
            fn put(&self, encoder: &mut Encoder) -> Self::Out { match self { #(#puts),* } }
        }
        impl Take<crate::generated::#parent<'_>> for #name {
            fn take(parent: crate::generated::#parent<'_>) -> Result<Self, DecodeError> {
                match parent.body_type() {
                    #(#takes,)*
                    other => Err(DecodeError::CodeUnknown { field: "body", code: other.0.into() }),
                }
            }
        }
    }
}

//! The code that writes the fields of one struct or variant into their table, and reads them back.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::punctuated::Punctuated;
use syn::{Field, Fields, Ident, Path, Result, Token};

/// Pieces of code for one table.
pub struct TableCode {
    /// The table: `namespace::Name`.
    pub path: Path,
    /// Binds all fields, the only one of a tuple as `value`.
    pub pattern: TokenStream,
    /// Writes the bound fields with `encoder`, and gives the table's offset.
    pub put: TokenStream,
    /// Makes the value from the table `found`.
    pub take: TokenStream,
}

/// Bound fields, and the fields of the table that they are stored in.
struct StoredFields {
    values: Vec<Ident>,
    names: Vec<Ident>,
    with: Option<Path>,
    is_union: bool,
}

impl TableCode {
    /// `owner` is `Self` or `Self::Variant`. With `has_body`, a field `crc32` comes from `header`.
    pub fn new(owner: TokenStream, fields: &Fields, path: Path, has_body: bool) -> Result<TableCode> {
        let is_plain = |field: &Field| !field.attrs.iter().any(|attribute| attribute.path().is_ident("wire"));
        if matches!(fields, Fields::Unnamed(_)) && fields.iter().all(is_plain) {
            let put = quote!(value.put(encoder));
            let take = quote!(#owner(Take::take(found)?));
            return Ok(TableCode { path, pattern: quote!(#owner(value)), put, take });
        }
        let mut stored = Vec::new();
        let bindings =
            fields.iter().enumerate().map(|(at, field)| bind(field, at, &mut stored)).collect::<Result<Vec<_>>>()?;
        let members = fields.members();
        let pattern = quote!(#owner { #(#members: #bindings),* });
        let [mut puts, mut args, mut takes]: [Vec<TokenStream>; 3] = Default::default();
        for StoredFields { values, names, with, is_union } in stored {
            if has_body && values[0] == "crc32" {
                takes.push(quote!(let crc32 = header.body_crc32();));
                continue;
            }
            let (put, take) = match with {
                Some(module) => (quote!(with::#module::put), quote!(with::#module::take)),
                None => (quote!(Put::put), quote!(Take::take)),
            };
            let outs: Vec<Ident> = names.iter().map(|name| format_ident!("{name}_out")).collect();
            let value = if let [value] = &values[..] { quote!(#value) } else { quote!(&(#(*#values),*)) };
            let found = if is_union { quote!(found) } else { quote!((#(found.#names()),*)) };
            puts.push(quote!(let (#(#outs),*) = #put(#value, encoder);));
            args.push(quote!(#(#names: #outs.arg(),)*));
            takes.push(quote!(let (#(#values),*) = #take(#found)?;));
        }
        let namespace = &path.segments[0];
        let arguments = format_ident!("{}Args", path.segments[1].ident);
        let arguments = quote!(crate::generated::#namespace::#arguments { #(#args)* });
        let put = quote!(({ #(#puts)* crate::generated::#path::create(&mut encoder.builder, &#arguments) }));
        Ok(TableCode { take: quote!({ #(#takes)* #pattern }), path, pattern, put })
    }
}

/// Returns the pattern for a field, and adds to `stored` what it binds.
fn bind(field: &Field, at: usize, stored: &mut Vec<StoredFields>) -> Result<TokenStream> {
    let value = field.ident.clone().unwrap_or_else(|| format_ident!("value_{at}"));
    let mut own = StoredFields::plain(&value);
    let mut flat = Vec::new();
    for attribute in field.attrs.iter().filter(|attribute| attribute.path().is_ident("wire")) {
        attribute.parse_nested_meta(|meta| {
            let list = || {
                let names;
                syn::parenthesized!(names in meta.input);
                Punctuated::<Ident, Token![,]>::parse_terminated(&names).map(Vec::from_iter)
            };
            match meta.path.require_ident()?.to_string().as_str() {
                "name" => own.names = vec![meta.value()?.parse()?],
                "with" => own.with = Some(meta.value()?.parse()?),
                "flat" => flat = list()?,
                "parts" => own.names = list()?,
                "union" => {
                    own.names = vec![format_ident!("body_type"), format_ident!("body")];
                    own.is_union = true;
                }
                _ => return Err(meta.error("unknown option")),
            }
            Ok(())
        })?;
    }
    if !flat.is_empty() {
        stored.extend(flat.iter().map(StoredFields::plain));
        let name = &field.ty;
        return Ok(quote!(#name { #(#flat),* }));
    }
    match stored.last_mut().filter(|last| last.names == own.names) {
        Some(pair) => pair.values.push(value.clone()),
        None => stored.push(own),
    }
    Ok(quote!(#value))
}

impl StoredFields {
    fn plain(value: &Ident) -> StoredFields {
        let text = value.to_string();
        let name = Ident::new(text.strip_prefix("is_").unwrap_or(&text), value.span());
        StoredFields { values: vec![value.clone()], names: vec![name], with: None, is_union: false }
    }
}

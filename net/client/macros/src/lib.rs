//! The client writes each call once, as an `async fn`. This macro makes the blocking one.

use proc_macro::TokenStream;
use quote::{ToTokens, quote};
use syn::{FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, Pat, Visibility, parse_macro_input, parse_quote};

/// On `impl AsyncClient`, `#[blocking(Client)]` gives `struct Client(AsyncClient)` the same public methods with the same
/// documentation. Each waits for its async twin. A returned `Self` or `Result<Self, _>` is wrapped.
#[proc_macro_attribute]
pub fn blocking(wrapper: TokenStream, block: TokenStream) -> TokenStream {
    let wrapper = parse_macro_input!(wrapper as Ident);
    let block = parse_macro_input!(block as ItemImpl);
    let twins = block.items.iter().filter_map(|item| match item {
        ImplItem::Fn(method) if matches!(method.vis, Visibility::Public(_)) && method.sig.receiver().is_some() => {
            Some(twin_of(method.clone()))
        }
        _ => None,
    });
    quote!(#block impl #wrapper { #(#twins)* }).into()
}

fn twin_of(mut method: ImplItemFn) -> ImplItemFn {
    let name = &method.sig.ident;
    let arguments = method.sig.inputs.iter().filter_map(|input| match input {
        FnArg::Typed(typed) => match &*typed.pat {
            Pat::Ident(binding) => Some(binding.ident.to_token_stream()),
            tuple => Some(tuple.to_token_stream()),
        },
        FnArg::Receiver(_) => None,
    });
    let mut call = quote!(self.0.#name(#(#arguments),*));
    if method.sig.asyncness.take().is_some() {
        call = quote!(futures_lite::future::block_on(#call));
    }
    let output = method.sig.output.to_token_stream().to_string().replace(' ', "");
    method.block = match output.as_str() {
        "->Self" => parse_quote!({ Self(#call) }),
        _ if output.starts_with("->Result<Self,") => parse_quote!({ #call.map(Self) }),
        _ => parse_quote!({ #call }),
    };
    method.attrs.push(parse_quote!(#[allow(unused_mut)]));
    method
}

//! The [`macro@compile_once`] attribute. This crate is internal to Nexus.
#![deny(missing_docs)]

use proc_macro::TokenStream;
use quote::{ToTokens, format_ident, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{
    Attribute, FnArg, Ident, ImplItem, Item, Lifetime, Pat, ReceiverKind, ReturnType, Signature,
    Visibility, parse_macro_input, parse_quote,
};

/// Compiles the body of an `async fn` once, in the crate that defines it.
///
/// The compiler treats the body of an `async fn` like a generic function. Each crate that awaits it generates its code
/// again, with everything that it awaits in turn, and walks the whole nested future to prove that it is `Send`. This
/// attribute puts a boxed future between the caller and the body, which stops both. The signature stays the same, and a
/// call costs one allocation, so the hot path of reads does without it.
///
/// It applies to a free function, to a method with `self`, or to every `pub async fn` of an `impl` block that has no
/// type parameters.
///
/// ```
/// struct Counter(u32);
///
/// #[nexus_macros::compile_once]
/// impl Counter {
///     pub async fn add(&mut self, digits: &str) -> u32 {
///         self.0 += digits.parse().unwrap_or(0);
///         self.0
///     }
/// }
///
/// let mut counter = Counter(1);
/// let mut context = std::task::Context::from_waker(std::task::Waker::noop());
/// assert_eq!(std::pin::pin!(counter.add("2")).poll(&mut context), 3.into());
/// ```
#[proc_macro_attribute]
pub fn compile_once(_: TokenStream, item: TokenStream) -> TokenStream {
    let mut item = parse_macro_input!(item as Item);
    let mut added = Vec::new();
    match &mut item {
        Item::Fn(function) => {
            let is_method = function.sig.receiver().is_some();
            let (attributes, visibility) = (&mut function.attrs, &mut function.vis);
            added.push(wrap(attributes, visibility, &mut function.sig, is_method));
        }
        Item::Impl(block) => {
            let mut wrappers = Vec::new();
            for member in &mut block.items {
                if let ImplItem::Fn(method) = member
                    && matches!(method.vis, Visibility::Public(_))
                    && method.sig.asyncness.is_some()
                    && method.sig.generics.type_params().next().is_none()
                {
                    let (attributes, visibility) = (&mut method.attrs, &mut method.vis);
                    wrappers.push(wrap(attributes, visibility, &mut method.sig, true));
                }
            }
            let wrappers = wrappers
                .into_iter()
                .map(|it| ImplItem::Verbatim(quote!(#it)));
            block.items.extend(wrappers);
        }
        other => {
            let message = "#[compile_once] applies to an async function or an impl block";
            return syn::Error::new_spanned(other, message)
                .into_compile_error()
                .into();
        }
    }
    quote!(#item #(#added)*).into()
}

/// Makes a function private and renames it. Returns the function that replaces it, and the one that boxes its future.
fn wrap(
    attributes: &mut Vec<Attribute>,
    visibility: &mut Visibility,
    body: &mut Signature,
    is_associated: bool,
) -> impl ToTokens + use<> {
    let visibility = std::mem::replace(visibility, Visibility::Inherited);
    let is_one_of = |attribute: &Attribute, names: &[&str]| {
        names.iter().any(|name| attribute.path().is_ident(name))
    };
    let public = ["doc", "deprecated"];
    let public: Vec<_> = attributes
        .extract_if(.., |it| is_one_of(it, &public))
        .collect();
    let conditions: Vec<_> = attributes
        .iter()
        .filter(|it| is_one_of(it, &["cfg"]))
        .collect();

    let mut outer = body.clone();
    let arguments = name_arguments(&mut outer);
    let boxing = boxing_signature(outer.clone());
    body.ident = format_ident!("{}_body", body.ident);
    let (boxing_name, body_name) = (&boxing.ident, &body.ident);
    let owner = is_associated.then(|| quote!(Self::));
    quote! {
        #(#public)* #(#conditions)*
        #visibility #outer {
            #owner #boxing_name(#(#arguments),*).await
        }

        #(#conditions)*
        #[allow(mismatched_lifetime_syntaxes, reason = "only the lifetimes of the arguments are named")]
        #boxing {
            ::std::boxed::Box::pin(#owner #body_name(#(#arguments),*))
        }
    }
}

/// Replaces the pattern of each argument by a plain name, and returns the names.
fn name_arguments(signature: &mut Signature) -> Vec<Ident> {
    let name = |(index, argument): (usize, &mut FnArg)| match argument {
        FnArg::Receiver(receiver) => {
            receiver.mutability = None;
            receiver.self_token.into()
        }
        FnArg::Typed(argument) => {
            let name = match &*argument.pat {
                Pat::Ident(pattern) => pattern.ident.clone(),
                _ => format_ident!("argument_{index}"),
            };
            *argument.pat = parse_quote!(#name);
            name
        }
    };
    signature.inputs.iter_mut().enumerate().map(name).collect()
}

/// The signature of a plain function that returns the boxed future. Every lifetime in the arguments outlives that future.
fn boxing_signature(mut signature: Signature) -> Signature {
    signature.asyncness = None;
    signature.ident = format_ident!("{}_boxed", signature.ident);
    let mut elided = ElidedLifetimes(Vec::new());
    for argument in &mut signature.inputs {
        elided.visit_fn_arg_mut(argument);
    }
    for declared in signature.generics.lifetimes_mut() {
        declared.bounds.push(parse_quote!('future));
    }
    for lifetime in elided.0 {
        signature
            .generics
            .params
            .push(parse_quote!(#lifetime: 'future));
    }
    signature.generics.params.push(parse_quote!('future));
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    signature.output = parse_quote! {
        -> ::std::pin::Pin<::std::boxed::Box<dyn ::std::future::Future<Output = #output> + Send + 'future>>
    };
    signature
}

/// Gives a name to each elided lifetime.
struct ElidedLifetimes(Vec<Lifetime>);

impl ElidedLifetimes {
    fn name(&mut self) -> Lifetime {
        let name = format_ident!("life{}", self.0.len());
        let lifetime = Lifetime::new(&format!("'{name}"), name.span());
        self.0.push(lifetime.clone());
        lifetime
    }
}

impl VisitMut for ElidedLifetimes {
    fn visit_receiver_mut(&mut self, receiver: &mut syn::Receiver) {
        match &mut receiver.kind {
            ReceiverKind::Reference(_, lifetime @ None, _) => *lifetime = Some(self.name()),
            _ => visit_mut::visit_receiver_mut(self, receiver),
        }
    }

    fn visit_type_reference_mut(&mut self, reference: &mut syn::TypeReference) {
        reference.lifetime.get_or_insert_with(|| self.name());
        visit_mut::visit_type_reference_mut(self, reference);
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = self.name();
        }
    }

    // The lifetimes in `Fn(&str)` and `fn(&str)` belong to those functions.
    fn visit_parenthesized_generic_arguments_mut(
        &mut self,
        _: &mut syn::ParenthesizedGenericArguments,
    ) {
    }

    fn visit_type_fn_ptr_mut(&mut self, _: &mut syn::TypeFnPtr) {}
}

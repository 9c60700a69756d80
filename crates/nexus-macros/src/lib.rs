//! The procedural macros of the workspace. This crate is internal to Nexus.
#![deny(missing_docs)]

use proc_macro::TokenStream;
use proc_macro2::TokenStream as Tokens;
use quote::{ToTokens, format_ident, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{
    Attribute, FnArg, Ident, ImplItem, Item, ItemImpl, Lifetime, Pat, ReceiverKind, ReturnType,
    Signature, TraitItemFn, Visibility, parse_macro_input, parse_quote,
};

/// Compiles the body of an `async fn` once, in the crate that defines it.
///
/// The compiler treats the body of an `async fn` like a generic function. Each crate that awaits
/// the function generates its code again, along with everything that it awaits, and walks the whole
/// nested future to prove that it is `Send`. This attribute puts a boxed future between the caller
/// and the body, which avoids both costs. The signature stays the same. Each call costs one
/// allocation, so the hot path of reads does not use the attribute.
///
/// The attribute applies to a free function, to a method with `self`, or to every `pub async fn`
/// without type parameters in an `impl` block.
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
    let is_public = |visibility: &Visibility| matches!(visibility, Visibility::Public(_));
    expand(item, is_public, |outer, call| {
        let boxing = boxing_signature(outer.clone());
        let (owner, name, arguments) = (&call.owner, &boxing.ident, &call.arguments);
        let wrapper = quote! { #outer { #owner #name(#(#arguments),*).await } };
        let boxing = quote! {
            #[allow(mismatched_lifetime_syntaxes, reason = "only the lifetimes of the arguments are named")]
            #boxing { ::std::boxed::Box::pin(#call) }
        };
        vec![wrapper, boxing]
    })
}

/// Proves once that the future of an `async fn` is `Send`, so that the compiler does not walk it again for each caller.
///
/// The function returns `impl Future + Send`, which costs nothing at run time. Its body is still compiled in each crate that
/// awaits it. It applies where [`macro@compile_once`] does, and in an `impl` block also to methods that are `pub(crate)`.
#[proc_macro_attribute]
pub fn declare_send(_: TokenStream, item: TokenStream) -> TokenStream {
    let is_shared = |visibility: &Visibility| !matches!(visibility, Visibility::Inherited);
    expand(item, is_shared, |mut outer, call| {
        let output = output_of(&outer);
        outer.asyncness = None;
        outer.output = parse_quote!(-> impl ::std::future::Future<Output = #output> + Send);
        vec![quote! { #outer { #call } }]
    })
}

/// Proves once that a struct is `Send` and `Sync`, so that the compiler does not walk its fields again for each future that holds it.
///
/// The compiler cannot cache that proof for a type that contains any lifetime, even `'static`. The
/// state of a zone consists of thousands of types, and walking them would dominate the compile time
/// of the crates that use it. This derive implements both traits explicitly and asserts that every
/// field implements them, which is the check that the compiler would have made.
///
/// ```compile_fail,E0277
/// #[derive(nexus_macros::SendSync)]
/// struct Counted(std::rc::Rc<u32>);
/// ```
///
/// ```compile_fail,E0277
/// #[derive(nexus_macros::SendSync)]
/// struct Counter { count: std::cell::Cell<u32> }
/// ```
#[proc_macro_derive(SendSync)]
pub fn send_sync(item: TokenStream) -> TokenStream {
    let item = parse_macro_input!(item as syn::ItemStruct);
    let (name, fields) = (&item.ident, item.fields.iter().map(|field| &field.ty));
    let (parameters, arguments, bounds) = item.generics.split_for_impl();
    quote! {
        impl #parameters #name #arguments #bounds {
            #[allow(dead_code, reason = "it only has to compile")]
            fn assert_fields_are_send_and_sync() {
                fn assert<T: ?Sized + Send + Sync>() {}
                #(assert::<#fields>();)*
            }
        }
        // SAFETY: the function above compiles only if every field is `Send` and `Sync`.
        unsafe impl #parameters Send for #name #arguments #bounds {}
        unsafe impl #parameters Sync for #name #arguments #bounds {}
    }
    .into()
}

/// Takes the signature of a function and a call of its body. Returns the replacement function and
/// any helpers.
type Wrap = fn(Signature, &Call) -> Vec<Tokens>;

/// A call of the function that contains the original body.
struct Call {
    owner: Option<Tokens>,
    name: Ident,
    arguments: Vec<Ident>,
}

impl ToTokens for Call {
    fn to_tokens(&self, tokens: &mut Tokens) {
        let Self {
            owner,
            name,
            arguments,
        } = self;
        tokens.extend(quote!(#owner #name(#(#arguments),*)));
    }
}

fn expand(item: TokenStream, is_chosen: fn(&Visibility) -> bool, wrap: Wrap) -> TokenStream {
    let item = parse_macro_input!(item as Item);
    match item {
        Item::Fn(mut it) => {
            let is_method = it.sig.receiver().is_some();
            let added = replace(&mut it.attrs, &mut it.vis, &mut it.sig, is_method, wrap);
            quote!(#it #added)
        }
        Item::Impl(mut block) => {
            let mut added = Tokens::new();
            for member in &mut block.items {
                if let ImplItem::Fn(it) = member
                    && is_chosen(&it.vis)
                    && it.sig.asyncness.is_some()
                    && !is_generic(&it.sig)
                {
                    added.extend(replace(&mut it.attrs, &mut it.vis, &mut it.sig, true, wrap));
                }
            }
            block.items.push(ImplItem::Verbatim(added));
            block.into_token_stream()
        }
        other => {
            let message = "this attribute applies to an async function or an impl block";
            syn::Error::new_spanned(other, message).into_compile_error()
        }
    }
    .into()
}

/// Makes a function private and renames it. Returns the functions that take its place.
fn replace(
    attributes: &mut Vec<Attribute>,
    visibility: &mut Visibility,
    body: &mut Signature,
    is_associated: bool,
    wrap: Wrap,
) -> Tokens {
    let visibility = std::mem::replace(visibility, Visibility::Inherited);
    let is_public =
        |it: &mut Attribute| it.path().is_ident("doc") || it.path().is_ident("deprecated");
    let public: Vec<_> = attributes.extract_if(.., is_public).collect();
    let conditions = attributes.iter().filter(|it| it.path().is_ident("cfg"));
    let conditions = quote!(#(#conditions)*);

    let mut outer = body.clone();
    body.ident = format_ident!("{}_body", body.ident);
    let call = Call {
        owner: is_associated.then(|| quote!(Self::)),
        name: body.ident.clone(),
        arguments: name_arguments(&mut outer),
    };
    let mut functions = wrap(outer, &call).into_iter();
    let wrapper = functions.next();
    quote! { #(#public)* #conditions #visibility #wrapper #(#conditions #functions)* }
}

fn is_generic(signature: &Signature) -> bool {
    struct FindImplTrait(bool);
    impl VisitMut for FindImplTrait {
        fn visit_type_impl_trait_mut(&mut self, _: &mut syn::TypeImplTrait) {
            self.0 = true;
        }
    }
    let mut found = FindImplTrait(false);
    found.visit_signature_mut(&mut signature.clone());
    found.0 || signature.generics.type_params().next().is_some()
}

fn output_of(signature: &Signature) -> Tokens {
    match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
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

/// Returns the signature of a non-async function that returns the boxed future. Every lifetime in
/// the arguments outlives that future.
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
    let output = output_of(&signature);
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

/// Gives each method of an `impl` block that has no body one that calls the same method on `target`, so
/// that a wrapper shows only what it changes. It must come before `#[async_trait]`.
///
/// ```
/// struct Name(String);
///
/// #[nexus_macros::forward(self.0)]
/// impl Name {
///     fn repeat(&self, times: usize) -> String;
/// }
///
/// assert_eq!(Name("a".into()).repeat(2), "aa");
/// ```
#[proc_macro_attribute]
pub fn forward(target: TokenStream, block: TokenStream) -> TokenStream {
    let (target, mut block) = (Tokens::from(target), parse_macro_input!(block as ItemImpl));
    for item in &mut block.items {
        if let ImplItem::Verbatim(tokens) = item
            && let Ok(TraitItemFn { attrs, sig, .. }) = syn::parse2(tokens.clone())
        {
            let arguments = sig.inputs.iter().filter_map(|input| match input {
                FnArg::Typed(typed) => Some(&typed.pat),
                FnArg::Receiver(_) => None,
            });
            let (name, wait) = (&sig.ident, sig.asyncness.map(|_| quote!(.await)));
            *tokens = quote! { #(#attrs)* #sig { #target.#name(#(#arguments),*) #wait } };
        }
    }
    block.into_token_stream().into()
}

//! Protobuf conversions for the stored credentials of external buckets.

use super::{messages, requests};

messages! {
    Credential = Credential { name, sealed_by, changed = changed_ns, }
}

requests! {
    SetCredential = SetCredentialRequest { name, secret, }
    ListCredentials = ListCredentialsRequest { }
    RemoveCredential = RemoveCredentialRequest { name, }
}

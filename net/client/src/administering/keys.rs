//! The calls of a `Client` for restricted keys, and for signing in to the console.

use heliograph_macros::blocking;
use hex::FromHex;
use proto::client::ClientRequest;
use proto::grants::{Grant, KeyId};
use proto::ids::RequestId;
use proto::key_restrictions::{Secret, SignInStep};
use proto::refusal::Refusal;

use crate::administering::client::{AsyncClient, Client, mismatched_reply};
use crate::administering::session::{Rpc, RpcReply};
use crate::connecting::credentials::TOKEN_BYTES;
use crate::error::ClientError;

/// All that a cluster knows about a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KnownKey {
    /// What the key allows.
    pub grant: Grant,
    /// See `Client::grant_restricted`.
    pub is_restricted: bool,
    /// For a sign-in link or its token: the key that created it.
    pub parent: Option<KeyId>,
}

/// A token for the console, or the code in a sign-in link. It lasts 12 hours at most, and ends with the key that made
/// it.
#[derive(Clone, Debug)]
pub struct SignInKey(Secret);

impl SignInKey {
    /// A new key, which no cluster knows yet.
    pub fn random() -> SignInKey {
        let mut bytes = [0; TOKEN_BYTES];
        getrandom::fill(&mut bytes).expect("Linux has random numbers");
        SignInKey(Secret(bytes))
    }

    /// From 64 hex digits.
    pub fn parse(text: &str) -> Option<SignInKey> {
        FromHex::from_hex(text).ok().map(|bytes| SignInKey(Secret(bytes)))
    }

    /// Its 64 hex digits.
    pub fn reveal(&self) -> String {
        hex::encode(self.0.0)
    }

    /// The id by which the cluster knows this key.
    pub fn id(&self) -> KeyId {
        self.0.id()
    }
}

#[blocking(Client)]
impl AsyncClient {
    /// All keys but revoked tokens, in the order of their ids.
    #[doc(hidden)]
    pub async fn keys(&mut self) -> Result<Vec<KnownKey>, ClientError> {
        let mut all: Vec<KnownKey> = Vec::new();
        loop {
            let rpc = Rpc::Keys(all.last().map(|last| last.grant.key));
            let RpcReply::Keys(page, restrictions) = self.ask("asking for the keys", rpc).await? else {
                mismatched_reply()
            };
            let is_over = !page.more || page.grants.is_empty();
            for grant in page.grants {
                let own =
                    restrictions.iter().find(|restrictions| restrictions.key == grant.key).copied().unwrap_or_default();
                all.push(KnownKey { grant, is_restricted: own.is_restricted, parent: own.parent });
            }
            if is_over {
                return Ok(all);
            }
        }
    }

    /// Grants a key that may not change the rules or public keys of its receivers, nor unregister them. No later grant
    /// lifts that.
    pub async fn grant_restricted(&mut self, grant: Grant) -> Result<(), ClientError> {
        let request = ClientRequest::Restrict { request: RequestId(1), grant: grant.clone() };
        request
            .check()
            .map_err(|error| ClientError::Refused { refusal: Refusal::BadRequest, text: error.to_string() })?;
        self.ask("making the key", Rpc::GrantRestricted(grant)).await.map(drop)
    }

    /// Gives `token` the rights of this client's key.
    #[doc(hidden)]
    pub async fn sign_in(&mut self, token: &SignInKey) -> Result<(), ClientError> {
        self.ask("signing in", Rpc::SignIn(SignInStep::Token, token.0)).await.map(drop)
    }

    /// Makes `code` a key that can only be redeemed, once, for a token with the rights of this client's key.
    #[doc(hidden)]
    pub async fn make_sign_in_link(&mut self, code: &SignInKey) -> Result<(), ClientError> {
        self.ask("making the sign-in link", Rpc::SignIn(SignInStep::Link, code.0)).await.map(drop)
    }

    /// Exchanges this client's key, the code of a link, for `token`. That may close the connection before it is
    /// answered: after `Refusal::NotPermitted`, only trying the token tells whether it worked.
    #[doc(hidden)]
    pub async fn redeem_sign_in_link(&mut self, token: &SignInKey) -> Result<(), ClientError> {
        self.ask("signing in", Rpc::SignIn(SignInStep::Redeem, token.0)).await.map(drop)
    }

    /// Revokes a token, or a link and its token. Returns `false` unless `key` is this client's key, or was created by
    /// it.
    #[doc(hidden)]
    pub async fn sign_out(&mut self, key: &SignInKey) -> Result<bool, ClientError> {
        let rpc = Rpc::SignIn(SignInStep::End, key.0);
        match self.ask("signing out", rpc).await {
            Err(ClientError::Refused { refusal: Refusal::BadRequest, .. }) => Ok(false),
            answer => answer.map(|_| true),
        }
    }
}

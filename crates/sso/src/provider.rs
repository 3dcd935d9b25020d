//! The exchanges with an identity provider: discovery, the code for an ID token, and UserInfo.

use std::error::Error;
use std::time::UNIX_EPOCH;

use config::SingleSignOn;
use net::http::root_cause_text;
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreJsonWebKeySet, CoreProviderMetadata,
};
use openidconnect::url::Url;
use openidconnect::{
    ClientId, CsrfToken, EndpointMaybeSet, EndpointNotSet, EndpointSet, IssuerUrl, JsonWebKeySetUrl, PkceCodeChallenge,
    RedirectUrl, Scope,
};
use serde_json::Value;

use crate::attempt::{Attempt, Callback, Purpose};
use crate::claims::Claims;
use crate::failure::{Failure, shortened};
use crate::mapping::lacks_claim_of_access;
use crate::signed::{Signed, check_id_token};
use crate::token_request;
use crate::transport::Transport;

type Client =
    CoreClient<EndpointSet, EndpointNotSet, EndpointNotSet, EndpointNotSet, EndpointMaybeSet, EndpointMaybeSet>;

/// A provider whose endpoints and keys are known.
pub struct Provider {
    metadata: CoreProviderMetadata,
    client: Client,
    transport: Transport,
}

impl Provider {
    /// Fetches the description of the issuer, and its keys.
    pub async fn discover(settings: &SingleSignOn) -> Result<Provider, Failure> {
        if settings.issuer.contains("/.well-known/openid-configuration") {
            return Err(Failure::Provider("the issuer must end before /.well-known".to_owned()));
        }
        let issuer = IssuerUrl::new(settings.issuer.clone()).map_err(unusable)?;
        let redirect_url = RedirectUrl::new(settings.redirect_url.clone()).map_err(unusable)?;
        let transport = Transport::new(settings).map_err(Failure::Provider)?;
        let metadata = CoreProviderMetadata::discover_async(issuer, &transport).await.map_err(unusable)?;
        transport.check_endpoint(metadata.authorization_endpoint().url()).map_err(Failure::Provider)?;
        let client =
            CoreClient::from_provider_metadata(metadata.clone(), ClientId::new(settings.client_id.clone()), None)
                .set_redirect_uri(redirect_url);
        Ok(Provider { metadata, client, transport })
    }

    /// Returns the address at which the person logs in.
    pub fn authorization_url(&self, attempt: &Attempt<'_>) -> String {
        let (state, nonce) = (CsrfToken::new(attempt.state()), attempt.nonce());
        let scopes = attempt.settings.scopes.iter().filter(|scope| *scope != "openid").cloned().map(Scope::new);
        let request =
            self.client.authorize_url(CoreAuthenticationFlow::AuthorizationCode, move || state, move || nonce);
        let challenge = PkceCodeChallenge::from_code_verifier_sha256(&attempt.verifier());
        request.add_scopes(scopes).set_pkce_challenge(challenge).url().0.into()
    }

    /// Exchanges the code of a callback for verified claims. No token leaves this function.
    pub async fn redeem(&self, attempt: &Attempt<'_>, callback: &Callback) -> Result<Claims, Failure> {
        attempt.check(callback)?;
        let (settings, methods) = (attempt.settings, self.metadata.token_endpoint_auth_methods_supported());
        let offers_basic = methods.is_none_or(|all| all.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let endpoint =
            self.metadata.token_endpoint().ok_or_else(|| Failure::Provider("it has no token endpoint".to_owned()))?;
        let tokens =
            token_request::exchange(&self.transport, endpoint.url(), offers_basic, attempt, &callback.code).await?;
        let id_token = self.verify(&tokens.id_token).await?;
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
        check_id_token(&id_token, settings, attempt.nonce().secret(), now).map_err(|why| invalid(&why))?;
        let mut claims = Claims { id_token, user_info: Value::Null };
        let is_needed = lacks_claim_of_access(settings, &claims);
        if let Some(endpoint) = self.metadata.userinfo_endpoint()
            && (is_needed || attempt.purpose == Purpose::Test || claims.find(&settings.name_claim).is_none())
        {
            // A test shows all claims, but fails only where a login would.
            let answer = self.user_info(endpoint.url(), &tokens.access_token, &claims.id_token).await;
            claims.user_info = if is_needed { answer? } else { answer.unwrap_or_default() };
        }
        Ok(claims)
    }

    /// Returns the claims of a token that the provider has signed.
    async fn verify(&self, token: &str) -> Result<Value, Failure> {
        let token = Signed::parse(token).ok_or_else(unreadable)?;
        token.algorithm().map_err(invalid)?;
        if let Some(claims) = token.verified_claims(self.metadata.jwks()) {
            return Ok(claims);
        }
        // The keys may be newer than the discovery. Only a code that the provider has accepted leads here.
        let keys = CoreJsonWebKeySet::fetch_async(self.metadata.jwks_uri(), &self.transport).await.map_err(unusable)?;
        if let Some(claims) = token.verified_claims(&keys) {
            return Ok(claims);
        }
        // Entra ID lists the own key of an application only to those who name that application.
        let mut url = self.metadata.jwks_uri().url().clone();
        url.query_pairs_mut().append_pair("appid", self.client.client_id());
        let keys = CoreJsonWebKeySet::fetch_async(&JsonWebKeySetUrl::from_url(url), &self.transport).await;
        keys.ok()
            .and_then(|keys| token.verified_claims(&keys))
            .ok_or_else(|| invalid("no key of the provider has signed it"))
    }

    async fn user_info(&self, url: &Url, token: &str, id_token: &Value) -> Result<Value, Failure> {
        if token.is_empty() || token.contains(char::is_control) {
            return Err(unreadable());
        }
        let failed = |why: &str| Failure::Provider(format!("UserInfo: {}", shortened(why)));
        let answer = self.transport.fetch(url, token).await.map_err(|why| failed(&why))?;
        let claims = match str::from_utf8(&answer).ok().filter(|text| Signed::parse(text).is_some()) {
            Some(signed) => self.verify(signed).await.map_err(|why| failed(&why.to_string()))?,
            None => serde_json::from_slice(&answer).map_err(|why| failed(&why.to_string()))?,
        };
        if claims["sub"] != id_token["sub"] || claims.get("iss").is_some_and(|issuer| *issuer != id_token["iss"]) {
            return Err(Failure::Provider("its UserInfo is about another person".to_owned()));
        }
        Ok(claims)
    }
}

fn unreadable() -> Failure {
    Failure::Provider("its tokens cannot be read".to_owned())
}

fn invalid(why: &str) -> Failure {
    Failure::InvalidToken(why.to_owned())
}

fn unusable(error: impl Error) -> Failure {
    match root_cause_text(&error) {
        text if text.contains("missing field `keys`") => {
            Failure::Provider("it has no signing key. Choose one at the provider".to_owned())
        }
        text => Failure::Provider(shortened(&text)),
    }
}

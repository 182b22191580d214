//! The parts of TLS that ring lacks: the curve P-521, and ECDSA with SHA-512 on the other curves.

use p521::{
    PublicKey, SecretKey,
    ecdsa::signature::{Signer as _, hazmat::PrehashVerifier},
    pkcs8::DecodePrivateKey,
};
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::{
    Error, NamedGroup, PeerMisbehaved, SignatureAlgorithm, SignatureScheme,
    crypto::{ActiveKeyExchange, SharedSecret, SupportedKxGroup},
    pki_types::{
        AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
        alg_id,
    },
    sign::{Signer, SigningKey},
};
use zeroize::Zeroizing;

/// The length of a scalar of P-521.
const P521_BYTES: usize = 66;

/// The signature algorithms, each with the scheme of TLS 1.2 that names its hash.
pub(super) static ALGORITHMS: [(SignatureScheme, Ecdsa); 5] = [
    // TLS 1.3 takes the first one of a scheme, so P-521 leads for SHA-512.
    (SignatureScheme::ECDSA_NISTP521_SHA512, Ecdsa(Curve::P521, &SHA512, alg_id::ECDSA_SHA512)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Ecdsa(Curve::P384, &SHA512, alg_id::ECDSA_SHA512)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Ecdsa(Curve::P256, &SHA512, alg_id::ECDSA_SHA512)),
    (SignatureScheme::ECDSA_NISTP384_SHA384, Ecdsa(Curve::P521, &SHA384, alg_id::ECDSA_SHA384)),
    (SignatureScheme::ECDSA_NISTP256_SHA256, Ecdsa(Curve::P521, &SHA256, alg_id::ECDSA_SHA256)),
];

#[derive(Clone, Copy, Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

/// ECDSA on a curve with a hash.
#[derive(Debug)]
pub(super) struct Ecdsa(Curve, &'static digest::Algorithm, AlgorithmIdentifier);

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        macro_rules! verify {
            ($curve:ident, $hash:expr) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    key.verify_prehash($hash, &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        let hash = digest::digest(self.1, message);
        let verified = match self.0 {
            Curve::P256 => verify!(p256, hash.as_ref()),
            Curve::P384 => verify!(p384, hash.as_ref()),
            Curve::P521 => verify!(p521, hash.as_ref()),
        };
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.2
    }
}

/// Key exchange on P-521. In TLS 1.2 a server uses such a certificate only if this group is
/// offered.
#[derive(Debug)]
pub(super) struct P521Group;

impl SupportedKxGroup for P521Group {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let mut scalar = Zeroizing::new(rand::random::<[u8; P521_BYTES]>());
        scalar[0] &= 1;
        let secret = SecretKey::from_slice(&*scalar).map_err(|_| Error::FailedToGetRandomBytes)?;
        Ok(Box::new(P521Exchange { public: secret.public_key().to_sec1_bytes(), secret }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct P521Exchange {
    secret: SecretKey,
    public: Box<[u8]>,
}

impl ActiveKeyExchange for P521Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let peer = PublicKey::from_sec1_bytes(peer).map_err(|_| PeerMisbehaved::InvalidKeyShare)?;
        let shared = p521::ecdh::diffie_hellman(self.secret.to_nonzero_scalar(), peer.as_affine());
        Ok(SharedSecret::from(&shared.raw_secret_bytes()[..]))
    }

    fn pub_key(&self) -> &[u8] {
        &self.public
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

/// The P-521 key of a client certificate.
#[derive(Clone, Debug)]
pub(super) struct P521Key(p521::ecdsa::SigningKey);

impl P521Key {
    /// Returns `None` for any other kind of key.
    pub(super) fn read(key: &PrivateKeyDer<'_>) -> Option<Self> {
        let der = key.secret_der();
        SecretKey::from_pkcs8_der(der)
            .ok()
            .or_else(|| SecretKey::from_sec1_der(der).ok())
            .map(|key| Self(key.into()))
    }
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: p521::ecdsa::Signature =
            self.0.try_sign(message).map_err(|error| Error::General(error.to_string()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}

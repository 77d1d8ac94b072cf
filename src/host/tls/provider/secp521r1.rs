//! The key exchange on the curve P-521, which OpenSSL supports and rustls lacks.
use aws_lc_rs::agreement::{
    ECDH_P521, EphemeralPrivateKey, PublicKey, UnparsedPublicKey, agree_ephemeral,
};
use aws_lc_rs::rand::SystemRandom;
use rustls::crypto::{ActiveKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved};

/// The first byte of an uncompressed point, which is the only form that TLS permits.
const UNCOMPRESSED: u8 = 4;

#[derive(Debug)]
pub(super) struct Group;

impl SupportedKxGroup for Group {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let secret = EphemeralPrivateKey::generate(&ECDH_P521, &SystemRandom::new());
        let secret = secret.map_err(|_| Error::FailedToGetRandomBytes)?;
        let public = secret.compute_public_key().map_err(|_| Error::FailedToGetRandomBytes)?;
        Ok(Box::new(Exchange { secret, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct Exchange {
    secret: EphemeralPrivateKey,
    public: PublicKey,
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let invalid = Error::from(PeerMisbehaved::InvalidKeyShare);
        if !peer.starts_with(&[UNCOMPRESSED]) {
            return Err(invalid);
        }
        // The library rejects a point that is not on the curve.
        let key = UnparsedPublicKey::new(&ECDH_P521, peer);
        agree_ephemeral(self.secret, key, invalid, |shared| Ok(SharedSecret::from(shared)))
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_key_share_is_rejected() {
        let start = || Group.start().expect("the system has random bytes");
        let valid = start().pub_key().to_vec();
        let mut off_curve = valid.clone();
        off_curve[100] ^= 1;
        let compressed = [&[2], &valid[1..67]].concat();
        assert!(start().complete(&valid).is_ok());
        for share in [off_curve, compressed, vec![0], vec![]] {
            assert!(start().complete(&share).is_err(), "{share:?}");
        }
    }
}

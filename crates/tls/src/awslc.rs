//! A safe wrapper around `X509_verify_cert`, the RFC 5280 path validator of AWS-LC.
//!
//! rustls links AWS-LC already. The `openssl` crate wraps the same functions, but needs bindgen and a second copy of
//! the library.
#![allow(unsafe_code, reason = "calls the C interface of AWS-LC")]

use std::ffi::{CStr, c_int, c_long, c_ulong};
use std::ptr::{self, NonNull};

use aws_lc_sys as ffi;

/// Errors that do not apply to the trust anchor. Java does not check its validity period, and the caller has already
/// decided that it is a CA.
const IGNORED_FOR_ANCHOR: [c_int; 3] = [
    ffi::X509_V_ERR_CERT_HAS_EXPIRED,
    ffi::X509_V_ERR_CERT_NOT_YET_VALID,
    ffi::X509_V_ERR_INVALID_CA,
];

/// One reference to an AWS-LC object, released on drop.
#[derive(Debug)]
struct OwnedPtr<T> {
    pointer: NonNull<T>,
    free: unsafe extern "C" fn(*mut T),
}

impl<T> OwnedPtr<T> {
    /// # Safety
    /// `pointer` is null, or a reference that the caller owns and that `free` releases.
    unsafe fn new(pointer: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<OwnedPtr<T>> {
        NonNull::new(pointer).map(|pointer| OwnedPtr { pointer, free })
    }

    fn as_ptr(&self) -> *mut T {
        self.pointer.as_ptr()
    }
}

impl<T> Drop for OwnedPtr<T> {
    fn drop(&mut self) {
        // SAFETY: guaranteed by the caller of `new`.
        unsafe { (self.free)(self.as_ptr()) }
    }
}

/// Empties the error queue of this thread on drop. aws-lc-rs shares the queue.
struct ErrorQueueGuard;

impl Drop for ErrorQueueGuard {
    fn drop(&mut self) {
        // SAFETY: it has no preconditions.
        unsafe { ffi::ERR_clear_error() }
    }
}

type Parser<T> = unsafe extern "C" fn(*mut *mut T, *mut *const u8, c_long) -> *mut T;

/// Parses all of `der`.
///
/// # Safety
/// `parser` is a `d2i` function of AWS-LC, and `free` releases its result.
unsafe fn parse<T>(
    der: &[u8],
    parser: Parser<T>,
    free: unsafe extern "C" fn(*mut T),
) -> Option<OwnedPtr<T>> {
    let _errors = ErrorQueueGuard;
    let length = c_long::try_from(der.len()).ok()?;
    let mut cursor = der.as_ptr();
    // SAFETY: the parser reads at most `length` bytes from `cursor`, and copies what it keeps.
    let parsed = unsafe { OwnedPtr::new(parser(ptr::null_mut(), &mut cursor, length), free) };
    parsed.filter(|_| cursor == der.as_ptr_range().end)
}

/// A parsed certificate.
pub(crate) struct Certificate(OwnedPtr<ffi::X509>);

impl Certificate {
    /// Parses a certificate, and replaces the extensions that validation sees. The signature is still verified over
    /// the original bytes, which AWS-LC retains.
    pub(crate) fn with_extensions(der: &[u8], extensions: &[Vec<u8>]) -> Option<Certificate> {
        // SAFETY: each parser belongs to its `free`. The certificate is not shared yet. A deleted extension is ours to
        // free, and an added one is copied.
        unsafe {
            let certificate = parse(der, ffi::d2i_X509, ffi::X509_free)?;
            let raw = certificate.as_ptr();
            for index in (0..ffi::X509_get_ext_count(raw)).rev() {
                ffi::X509_EXTENSION_free(ffi::X509_delete_ext(raw, index));
            }
            for encoded in extensions {
                let extension = parse(encoded, ffi::d2i_X509_EXTENSION, ffi::X509_EXTENSION_free)?;
                if ffi::X509_add_ext(raw, extension.as_ptr(), -1) != 1 {
                    return None;
                }
            }
            Some(Certificate(certificate))
        }
    }

    /// Treats each email address in the subject as an `IA5String`. Some tools use another string type, which AWS-LC
    /// would refuse below any name constraint.
    pub(crate) fn normalize_emails(self) -> Certificate {
        // SAFETY: we own the certificate, and with it each entry and its value. All string types have one layout.
        unsafe {
            let subject = ffi::X509_get_subject_name(self.0.as_ptr());
            for index in 0..ffi::X509_NAME_entry_count(subject) {
                let entry = ffi::X509_NAME_get_entry(subject, index);
                if ffi::OBJ_obj2nid(ffi::X509_NAME_ENTRY_get_object(entry))
                    == ffi::NID_pkcs9_emailAddress
                {
                    (*ffi::X509_NAME_ENTRY_get_data(entry)).type_ = ffi::V_ASN1_IA5STRING;
                }
            }
        }
        self
    }

    pub(crate) fn is_signed_by(&self, issuer: &Certificate) -> bool {
        let _errors = ErrorQueueGuard;
        // SAFETY: both objects are live, and the key is borrowed from `issuer`.
        unsafe {
            let key = ffi::X509_get0_pubkey(issuer.0.as_ptr());
            !key.is_null() && ffi::X509_verify(self.0.as_ptr(), key) == 1
        }
    }
}

/// A parsed certificate revocation list.
#[derive(Debug)]
pub(crate) struct Crl(OwnedPtr<ffi::X509_CRL>);

// SAFETY: it is only read after parsing, as when the threads of a program share it through an `X509_STORE`.
unsafe impl Send for Crl {}
// SAFETY: as above.
unsafe impl Sync for Crl {}

impl Crl {
    pub(crate) fn parse(der: &[u8]) -> Option<Crl> {
        // SAFETY: the two functions belong together.
        unsafe { parse(der, ffi::d2i_X509_CRL, ffi::X509_CRL_free) }.map(Crl)
    }

    pub(crate) fn is_signed_by(&self, issuer: &Certificate) -> bool {
        let _errors = ErrorQueueGuard;
        // SAFETY: both objects are live, and the key is borrowed from `issuer`.
        unsafe {
            let key = ffi::X509_get0_pubkey(issuer.0.as_ptr());
            !key.is_null() && ffi::X509_CRL_verify(self.0.as_ptr(), key) == 1
        }
    }
}

/// Why validation failed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ValidationFailure {
    /// One of the `X509_V_ERR_` constants.
    pub(crate) code: c_int,
    /// Index of the offending certificate in the path. `None`: the trust anchor, or no certificate.
    pub(crate) certificate: Option<usize>,
}

impl ValidationFailure {
    const INTERNAL: ValidationFailure = ValidationFailure {
        code: ffi::X509_V_ERR_UNSPECIFIED,
        certificate: None,
    };

    /// AWS-LC's description of the code.
    pub(crate) fn description(&self) -> String {
        // SAFETY: it returns a static, NUL-terminated string for every code.
        let text = unsafe { CStr::from_ptr(ffi::X509_verify_cert_error_string(self.code.into())) };
        text.to_string_lossy().into_owned()
    }
}

/// One trust anchor.
pub(crate) struct TrustAnchorStore(OwnedPtr<ffi::X509_STORE>);

impl TrustAnchorStore {
    pub(crate) fn new(certificate: &Certificate) -> Option<TrustAnchorStore> {
        let _errors = ErrorQueueGuard;
        // With a partial chain the anchor need not be self-signed.
        let flags = ffi::X509_V_FLAG_PARTIAL_CHAIN
            | ffi::X509_V_FLAG_TRUSTED_FIRST
            | ffi::X509_V_FLAG_POLICY_CHECK;
        let flags = c_ulong::try_from(flags).ok()?;
        // SAFETY: all pointers are live, and the store takes its own references to what is added.
        unsafe {
            let store = OwnedPtr::new(ffi::X509_STORE_new(), ffi::X509_STORE_free)?;
            let raw = store.as_ptr();
            ffi::X509_STORE_set_verify_cb(raw, Some(ignore_anchor_errors));
            // Without an initial policy set, AWS-LC fails every chain that requires an explicit policy. The object is
            // static, so the store cannot free it.
            let any_policy = ffi::OBJ_nid2obj(ffi::NID_any_policy);
            let is_ready = ffi::X509_STORE_set_flags(raw, flags) == 1
                && ffi::X509_VERIFY_PARAM_add0_policy(ffi::X509_STORE_get0_param(raw), any_policy)
                    == 1
                && ffi::X509_STORE_add_cert(raw, certificate.0.as_ptr()) == 1;
            is_ready.then_some(TrustAnchorStore(store))
        }
    }

    /// Validates exactly the path `presented`, leaf first, below this anchor at `time`, in Unix seconds. With
    /// `checks_common_name`, name constraints also apply to the leaf's common name if that contains a dot.
    pub(crate) fn verify(
        &self,
        presented: &[Certificate],
        time: i64,
        checks_common_name: bool,
    ) -> Result<(), ValidationFailure> {
        let _errors = ErrorQueueGuard;
        let (leaf, intermediates) = presented.split_first().ok_or(ValidationFailure::INTERNAL)?;
        let index = |x509: *mut ffi::X509| presented.iter().position(|one| one.0.as_ptr() == x509);
        // SAFETY: the context borrows the store, the leaf and the stack, and is dropped before them. The stack only
        // borrows its elements: `OPENSSL_sk_free` does not free them. Pointers that the context returns are used
        // while it is alive.
        unsafe {
            let stack = OwnedPtr::new(ffi::OPENSSL_sk_new_null(), ffi::OPENSSL_sk_free);
            let stack = stack.ok_or(ValidationFailure::INTERNAL)?;
            for certificate in intermediates {
                if ffi::OPENSSL_sk_push(stack.as_ptr(), certificate.0.as_ptr().cast()) == 0 {
                    return Err(ValidationFailure::INTERNAL);
                }
            }
            let context = OwnedPtr::new(ffi::X509_STORE_CTX_new(), ffi::X509_STORE_CTX_free);
            let context = context.ok_or(ValidationFailure::INTERNAL)?;
            let raw = context.as_ptr();
            let untrusted = stack.as_ptr().cast();
            if ffi::X509_STORE_CTX_init(raw, self.0.as_ptr(), leaf.0.as_ptr(), untrusted) != 1 {
                return Err(ValidationFailure::INTERNAL);
            }
            ffi::X509_STORE_CTX_set_time_posix(raw, 0, time);
            if !checks_common_name {
                let flags = ffi::X509_CHECK_FLAG_NEVER_CHECK_SUBJECT.unsigned_abs();
                ffi::X509_VERIFY_PARAM_set_hostflags(ffi::X509_STORE_CTX_get0_param(raw), flags);
            }
            if ffi::X509_verify_cert(raw) != 1 {
                return Err(ValidationFailure {
                    code: ffi::X509_STORE_CTX_get_error(raw),
                    certificate: index(ffi::X509_STORE_CTX_get_current_cert(raw)),
                });
            }
            let path = ffi::X509_STORE_CTX_get0_chain(raw).cast();
            let below_anchor = 0..ffi::OPENSSL_sk_num(path).saturating_sub(1);
            let indices =
                below_anchor.map(|depth| index(ffi::OPENSSL_sk_value(path, depth).cast()));
            indices
                .eq((0..presented.len()).map(Some))
                .then_some(())
                .ok_or(ValidationFailure::INTERNAL)
        }
    }
}

/// The verification callback. AWS-LC reports [`IGNORED_FOR_ANCHOR`] only after it has built a path that ends in the
/// anchor, so the last certificate is never one that the peer chose.
unsafe extern "C" fn ignore_anchor_errors(ok: c_int, context: *mut ffi::X509_STORE_CTX) -> c_int {
    if ok != 0 {
        return 1;
    }
    // SAFETY: AWS-LC passes the context of the running verification. `OPENSSL_sk_num` accepts null.
    let (code, depth, length) = unsafe {
        (
            ffi::X509_STORE_CTX_get_error(context),
            ffi::X509_STORE_CTX_get_error_depth(context),
            ffi::OPENSSL_sk_num(ffi::X509_STORE_CTX_get0_chain(context).cast()),
        )
    };
    let is_anchor = usize::try_from(depth).is_ok_and(|depth| depth > 0 && depth + 1 == length);
    c_int::from(is_anchor && IGNORED_FOR_ANCHOR.contains(&code))
}

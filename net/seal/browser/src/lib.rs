//! The web console seals and opens images with this, in the browser. Keys never leave it.

use seal::Keys;
use wasm_bindgen::prelude::{JsError, wasm_bindgen};

/// A picture that was sealed.
#[wasm_bindgen(getter_with_clone)]
pub struct Picture {
    /// Its file name, if it came with one.
    pub name: Option<String>,
    /// Its details: a key, its value, the next key, and so on.
    pub fields: Vec<String>,
    /// Its bytes.
    pub bytes: Vec<u8>,
}

/// Opens a sealed image with the text of a key file.
#[wasm_bindgen]
pub fn open(keys: &str, sealed: &[u8]) -> Result<Picture, JsError> {
    let mut bytes = Vec::with_capacity(sealed.len());
    let inside = seal::open_with(&Keys::parse(keys)?, sealed, &mut bytes)?;
    let (name, fields) = inside.map(|inside| (inside.name, inside.fields)).unzip();
    let fields = fields.into_iter().flatten().flat_map(<[String; 2]>::from).collect();
    Ok(Picture { name, fields, bytes })
}

/// Seals a picture for the receivers with these public keys.
#[wasm_bindgen]
pub fn seal(publics: Vec<String>, name: &str, picture: &[u8]) -> Result<Vec<u8>, JsError> {
    seal_with(publics, name, Vec::new(), picture)
}

/// As `seal`, with details as in `Picture::fields`.
#[wasm_bindgen]
pub fn seal_with(publics: Vec<String>, name: &str, fields: Vec<String>, picture: &[u8]) -> Result<Vec<u8>, JsError> {
    let fields: Vec<_> = fields.chunks_exact(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect();
    let mut sealed = Vec::with_capacity(picture.len() + 4096);
    seal::seal_with(&publics, name, &fields, (picture, picture.len() as u64), &mut sealed)?;
    Ok(sealed)
}

/// The public key that belongs to the text of a key file.
#[wasm_bindgen]
pub fn public_of(keys: &str) -> Result<String, JsError> {
    Ok(Keys::parse(keys)?.public())
}

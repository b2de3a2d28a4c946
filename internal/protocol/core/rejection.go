package core

// AttachSets records in rejection, a *quorum.RefusedError, the sets that a store with a
// configuration mismatch serves. The field is unexported so that it is not public API, and package
// quorum assigns this function when it is initialized.
var AttachSets func(rejection error, served Fingerprints)

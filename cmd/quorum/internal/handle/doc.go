// Package handle defines the handle that quorum acquire prints, and how quorum held and quorum release reach the
// process that renews its leases. It requires Unix.
package handle

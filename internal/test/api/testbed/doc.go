// Package testbed has the setup that several topics of the API tests share. Most tests begin with [InBubble],
// which provides a [Bed].
package testbed

// Package s3bucket connects the hand-off to S3 or a compatible server. The nos3 build tag excludes the client, and New
// then returns an error.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
package s3bucket

// Options says where the objects are. Credentials come from the default AWS credential chain.
type Options struct {
	Bucket, Endpoint, Region string
	PathStyle                bool
	// Prefix is empty, or ends with a slash.
	Prefix string
	// Encryption, KMSKey and CAFile are as in package s3sink.
	Encryption, KMSKey, CAFile string
}

package weida

// Delivery signals that the peer's transport has received a whole transfer.
//
// Deprecated: Use [Receipt].
type Delivery = Receipt

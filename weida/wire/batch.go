package wire

// InBatch returns the space that a message of the given length occupies in a BATCH frame. A message
// is a DATA frame with its payload.
func InBatch(message int) int { return 1<<varintLog(uint64(message)) + message }

// BeginBatch appends the preamble of a BATCH frame. content is the sum of InBatch over its
// messages. The caller then appends the messages with AppendToBatch, followed by the stream's own
// DATA frame.
func BeginBatch(b []byte, content int) []byte {
	return appendVarint(append(b, magic, byte(KindBatch)), uint64(content))
}

// AppendToBatch appends a message.
func AppendToBatch(b, message []byte) []byte {
	return append(appendVarint(b, uint64(len(message))), message...)
}

// NextInBatch parses the first message in b, the content of a BATCH frame. The results alias b.
// maxHeaderBytes is the receiver's header limit.
func NextInBatch(b []byte, maxHeaderBytes int) (header, payload, rest []byte, err error) {
	length, n, err := ParseVarint(b)
	if err != nil || length > uint64(len(b)-n) {
		return nil, nil, nil, ErrIncomplete
	}
	message, rest := b[n:n+int(length)], b[n+int(length):]
	p, n, err := ParsePreamble(message, maxHeaderBytes)
	switch {
	case err != nil:
		return nil, nil, nil, err
	case p.Kind != KindData:
		return nil, nil, nil, ErrUnknownKind
	case p.HeaderBytes > len(message)-n:
		return nil, nil, nil, ErrIncomplete
	}
	header, payload = message[n:n+p.HeaderBytes], message[n+p.HeaderBytes:]
	return header, payload[:len(payload):len(payload)], rest, nil
}

package io.github.weiragent;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** Tests numbered pushes: the vectors, and what the scenarios of `conformance client` cannot. */
class NumberedTest {
	private static final HexFormat HEX = HexFormat.of();

	@Test
	void theVectors() throws Exception {
		String json = Files.readString(Path.of("..", "..", "conformance", "vectors", "numbered.json"));
		Matcher m = Pattern.compile("token:(\\w+),name:(\\w*),flags:(\\d),first:(\\d+),records:\\[([\\w,]*)]},"
				+ "request:(\\w+),reply:(\\w+)").matcher(json.replaceAll("[\\s\"]", ""));
		int checked = 0;
		for (; m.find(); checked++) {
			long first = Long.parseLong(m.group(4));
			List<ByteBuffer> records = Pattern.compile("\\w+").matcher(m.group(5)).results()
					.map(r -> ByteBuffer.wrap(HEX.parseHex(r.group()))).toList();
			assertEquals(m.group(6), HEX.formatHex(Codec.encodeNumberedFrame(Durability.DURABLE,
					HEX.parseHex(m.group(1)), HEX.parseHex(m.group(2)), Integer.parseInt(m.group(3)), first,
					Writer.NO_POSITION, records)));
			byte[] reply = HEX.parseHex(m.group(7));
			Codec.Header h = Codec.decodeReplyHeader(reply, 0, reply.length, MessageType.PUSH_NUMBERED);
			byte[] payload = Codec.decodePayload(reply, 0, reply.length, h);
			if (h.type() == MessageType.NACK) {
				assertEquals(Reason.INTERNAL_ERROR.number(), Codec.decodeNack(payload).reason());
			} else {
				long answer = ByteBuffer.wrap(reply).order(ByteOrder.LITTLE_ENDIAN).getLong(18);
				assertEquals(new Codec.Progress(reply[17], first == 0 ? answer : first + records.size() - 1),
						Codec.decodeProgress(payload));
			}
		}
		assertTrue(checked > 10);
		assertEquals(Pattern.compile("\"fields\"").matcher(json).results().count(), checked);
	}

	@Test
	void theLargestRecordIsStored() throws Exception {
		List<State> states = new ArrayList<>();
		try (Daemon daemon = new Daemon("discard");
				Producer p = new Producer(new Producer.Options().path(daemon.socket))) {
			p.send(new byte[Codec.MAX_PAYLOAD_BYTES], o -> states.add(o.state()));
			p.send(new byte[1], o -> states.add(o.state()));
		}
		assertEquals(List.of(State.ACKED, State.ACKED), states);
	}

	@Test
	void resumeComesFirst() throws Exception {
		Producer p = new Producer(new Producer.Options().path(Path.of("/nowhere")));
		assertThrows(IllegalArgumentException.class, () -> p.resume("", 0));
		assertThrows(IllegalArgumentException.class, () -> p.resume("n".repeat(256), 0));
		assertThrows(IllegalArgumentException.class, () -> p.resume("n", -1));
		p.send(new byte[1], o -> {});
		assertThrows(IllegalStateException.class, () -> p.resume("n", 0));
		p.close(Duration.ZERO);
	}
}

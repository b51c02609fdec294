package io.github.weiragent;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.joran.JoranConfigurator;
import ch.qos.logback.classic.util.LogbackMDCAdapter;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.core.config.ConfigurationSource;
import org.apache.logging.log4j.core.config.xml.XmlConfiguration;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.message.SimpleMessage;
import org.apache.logging.log4j.util.SortedArrayStringMap;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests the appenders, configured from XML, against the real daemon. */
@Timeout(600)
class LogTest {
	private static final int EVENTS = 2000;

	private static InputStream xml(String text) {
		return new ByteArrayInputStream(text.getBytes(StandardCharsets.UTF_8));
	}

	private static List<String> delivered(Daemon daemon) throws IOException {
		daemon.untilDrained();
		return Files.readAllLines(daemon.dir.resolve("delivered.jsonl"));
	}

	private static void assertAll(List<String> lines) {
		// The kill may have caused duplicates.
		assertEquals(EVENTS + 1,
				lines.stream().map(line -> line.substring(line.indexOf("\"payload\""))).distinct().count());
		String all = String.join("\n", lines);
		for (int i = 0; i < EVENTS; i++) {
			assertTrue(all.contains("during the outage " + i + "\\\""), "event " + i + " is missing");
		}
		assertTrue(all.contains("java.io.IOException") && all.contains("broken"), "the exception is missing");
	}

	@Test
	void logbackEventsSurviveARestart() throws Exception {
		try (Daemon daemon = new Daemon("file")) {
			LoggerContext context = new LoggerContext();
			context.setMDCAdapter(new LogbackMDCAdapter()); // normally done by LoggerFactory
			JoranConfigurator configurator = new JoranConfigurator();
			configurator.setContext(context);
			configurator.doConfigure(
					xml("<configuration><appender name=\"WEIR\" class=\"io.github.weiragent.LogbackAppender\"><path>"
					+ daemon.socket
					+ "</path><closeMillis>60000</closeMillis></appender>"
					+ "<root level=\"info\"><appender-ref ref=\"WEIR\"/></root></configuration>"));
			Logger log = context.getLogger("app");
			log.error("failed", new IOException("broken"));
			daemon.kill();
			for (int i = 0; i < EVENTS; i++) {
				log.info("during the outage {}", i);
			}
			daemon.start();
			context.stop();
			assertAll(delivered(daemon));
		}
	}

	@Test
	void log4jEventsSurviveARestart() throws Exception {
		try (Daemon daemon = new Daemon("file")) {
			var context = new org.apache.logging.log4j.core.LoggerContext("test");
			var source = new ConfigurationSource(xml("<Configuration><Appenders><Weir name=\"WEIR\" path=\""
					+ daemon.socket
					+ "\"/></Appenders><Loggers><Root level=\"info\"><AppenderRef ref=\"WEIR\"/></Root>"
					+ "</Loggers></Configuration>"));
			context.start(new XmlConfiguration(context, source));
			var log = context.getLogger("app");
			log.error("failed", new IOException("broken"));
			daemon.kill();
			for (int i = 0; i < EVENTS; i++) {
				log.info("during the outage {}", i);
			}
			daemon.start();
			context.stop(60, TimeUnit.SECONDS);
			assertAll(delivered(daemon));
		}
	}

	@Test
	void log4jWritesTheMdc() {
		var mdc = new SortedArrayStringMap(Map.of("user", "\"ü\"\n", "order", "7"));
		var event = Log4jLogEvent.newBuilder().setLevel(Level.INFO).setMessage(new SimpleMessage("paid"));
		String without = new Log4jJson().toSerializable(event.build());
		String with = new String(new Log4jJson().toByteArray(event.setContextData(mdc).build()), StandardCharsets.UTF_8);
		assertTrue(without.endsWith("\"exception\":\"\"}"), without);
		assertTrue(with.endsWith(",\"mdc\":{\"order\":\"7\",\"user\":\"\\\"ü\\\"\\n\"}}"), with);
	}

	@Test
	void aFullQueueDropsAndReportsLines() throws Exception {
		try (Daemon daemon = new Daemon("file")) {
			daemon.kill();
			LogQueue queue = new LogQueue(daemon.socket.toString(), 100, Duration.ofMillis(1), Duration.ZERO);
			for (int i = 0; i < 100; i++) {
				queue.add(String.format("line %02d%n", i).getBytes(StandardCharsets.UTF_8), false);
			}
			assertEquals(100 - 14, queue.dropped());
			daemon.start();
			assertEquals(0, queue.close(Duration.ofSeconds(60)));
			List<String> lines = delivered(daemon);
			// The sender may wake while lines are being dropped, and then reports them in several records.
			String field = "\\\"dropped\\\":";
			assertEquals(14, lines.stream().filter(line -> !line.contains(field)).count());
			assertEquals(86, lines.stream().filter(line -> line.contains(field))
					.map(line -> line.substring(line.indexOf(field) + field.length()).split("\\D")[0])
					.mapToInt(Integer::parseInt).sum());
		}
	}
}

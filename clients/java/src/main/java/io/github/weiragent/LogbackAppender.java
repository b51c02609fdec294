package io.github.weiragent;

import ch.qos.logback.classic.encoder.JsonEncoder;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.UnsynchronizedAppenderBase;
import ch.qos.logback.core.encoder.Encoder;
import java.time.Duration;

/**
 * An appender for Logback. All settings are optional:
 *
 * <pre>{@code
 * <appender name="WEIR" class="io.github.weiragent.LogbackAppender">
 *   <path>/run/weir/weir.sock</path>
 * </appender>
 * }</pre>
 *
 * <p>Each event becomes a record, formatted as JSON unless an encoder is set. Once queueBytes are
 * queued, a log call blocks for at most waitMillis and then drops its event. A later record reports
 * the number of drops.
 */
public final class LogbackAppender extends UnsynchronizedAppenderBase<ILoggingEvent> {
	private String path;
	private long queueBytes = 8 << 20;
	private long waitMillis = 100;
	private long closeMillis = 5000;
	private Encoder<ILoggingEvent> encoder;
	private LogQueue queue;

	/** Sets the daemon's socket; default WEIR_SOCKET, else weir-data/weir.sock. */
	public void setPath(String path) {
		this.path = path;
	}

	/** Sets the maximum total size of unacked events; default 8 MiB. */
	public void setQueueBytes(long bytes) {
		queueBytes = bytes;
	}

	/** Sets how long a log call may wait while the queue is full; default 100. */
	public void setWaitMillis(long millis) {
		waitMillis = millis;
	}

	/** Sets how long stop waits for queued events to be stored; default 5000. */
	public void setCloseMillis(long millis) {
		closeMillis = millis;
	}

	/** Sets the event encoder; default JSON. */
	public void setEncoder(Encoder<ILoggingEvent> encoder) {
		this.encoder = encoder;
	}

	/** Returns the number of events dropped so far. */
	public long dropped() {
		return queue == null ? 0 : queue.dropped();
	}

	@Override
	public void start() {
		if (encoder == null) {
			JsonEncoder json = new JsonEncoder();
			json.setContext(getContext());
			json.setWithFormattedMessage(true);
			json.setWithMessage(false);
			json.setWithArguments(false);
			json.setWithContext(false);
			json.start();
			encoder = json;
		}
		queue = new LogQueue(path, queueBytes, Duration.ofMillis(waitMillis));
		super.start();
	}

	@Override
	protected void append(ILoggingEvent event) {
		queue.add(encoder.encode(event));
	}

	@Override
	public void stop() {
		if (!isStarted()) {
			return;
		}
		super.stop();
		long lost = queue.close(Duration.ofMillis(closeMillis));
		if (lost > 0) {
			addWarn(lost + " log events were dropped");
		}
	}
}

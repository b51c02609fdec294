package io.github.weiragent;

import java.io.Serializable;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.core.Appender;
import org.apache.logging.log4j.core.Core;
import org.apache.logging.log4j.core.Filter;
import org.apache.logging.log4j.core.Layout;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.appender.AbstractAppender;
import org.apache.logging.log4j.core.config.Property;
import org.apache.logging.log4j.core.config.plugins.Plugin;
import org.apache.logging.log4j.core.config.plugins.PluginAttribute;
import org.apache.logging.log4j.core.config.plugins.PluginElement;
import org.apache.logging.log4j.core.config.plugins.PluginFactory;

/**
 * An appender for Log4j 2. Only the name is required:
 *
 * <pre>{@code
 * <Appenders>
 *   <Weir name="WEIR" path="/run/weir/weir.sock"/>
 * </Appenders>
 * }</pre>
 *
 * <p>Each event becomes a record, formatted as JSON unless a layout is set. Once queueBytes are
 * queued, a log call blocks for at most waitMillis. If weir is down, it then drops its event, which
 * is reported on standard error and in a later record. A call at ackLevel or above waits for its ack,
 * and the end of the JVM waits for all acks, each for at most closeMillis.
 */
@Plugin(name = "Weir", category = Core.CATEGORY_NAME, elementType = Appender.ELEMENT_TYPE, printObject = true)
public final class Log4jAppender extends AbstractAppender {
	private static final long CLOSE_MILLIS = 5000;

	private final LogQueue queue;
	private final Level ackLevel;
	private final Duration closeWait;

	private Log4jAppender(String name, Filter filter, Layout<? extends Serializable> layout, LogQueue queue,
			Level ackLevel, Duration closeWait) {
		super(name, filter, layout, true, Property.EMPTY_ARRAY);
		this.queue = queue;
		this.ackLevel = ackLevel;
		this.closeWait = closeWait;
	}

	/** Creates an appender with the default closeMillis and ackLevel. */
	public static Log4jAppender create(String name, String path, long queueBytes, long waitMillis, Filter filter,
			Layout<? extends Serializable> layout) {
		return create(name, path, queueBytes, waitMillis, CLOSE_MILLIS, Level.FATAL, filter, layout);
	}

	/** Creates an appender from its configuration element. */
	@PluginFactory
	public static Log4jAppender create(@PluginAttribute("name") String name, @PluginAttribute("path") String path,
			@PluginAttribute(value = "queueBytes", defaultLong = 8 << 20) long queueBytes,
			@PluginAttribute(value = "waitMillis", defaultLong = 100) long waitMillis,
			@PluginAttribute(value = "closeMillis", defaultLong = CLOSE_MILLIS) long closeMillis,
			@PluginAttribute(value = "ackLevel", defaultString = "FATAL") Level ackLevel,
			@PluginElement("Filter") Filter filter,
			@PluginElement("Layout") Layout<? extends Serializable> layout) {
		if (name == null) {
			LOGGER.error("the Weir appender has no name");
			return null;
		}
		Duration closeWait = Duration.ofMillis(closeMillis);
		LogQueue queue = new LogQueue(path, queueBytes, Duration.ofMillis(waitMillis), closeWait);
		return new Log4jAppender(name, filter, layout == null ? new Log4jJson() : layout, queue,
				ackLevel == null ? Level.FATAL : ackLevel, closeWait);
	}

	/** Returns the number of events dropped so far. */
	public long dropped() {
		return queue.dropped();
	}

	@Override
	public void append(LogEvent event) {
		queue.add(getLayout().toByteArray(event), event.getLevel().isMoreSpecificThan(ackLevel));
	}

	@Override
	public boolean stop(long timeout, TimeUnit unit) {
		setStopping();
		long lost = queue.close(timeout > 0 ? Duration.of(timeout, unit.toChronoUnit()) : closeWait);
		if (lost > 0) {
			LOGGER.warn("{} log events were dropped", lost);
		}
		return super.stop(timeout, unit, true);
	}
}

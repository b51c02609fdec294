package io.github.weiragent;

import java.io.Serializable;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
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
import org.apache.logging.log4j.core.layout.PatternLayout;

/**
 * An appender for Log4j 2. Only the name is required:
 *
 * <pre>{@code
 * <Appenders>
 *   <Weir name="WEIR" path="/run/weir/weir.sock"/>
 * </Appenders>
 * }</pre>
 *
 * <p>Each event becomes a record, formatted as JSON unless a layout is set. Once queueBytes (8 MiB)
 * are queued, a log call blocks for at most waitMillis (100) and then drops its event. A later
 * record reports the number of drops.
 */
@Plugin(name = "Weir", category = Core.CATEGORY_NAME, elementType = Appender.ELEMENT_TYPE, printObject = true)
public final class Log4jAppender extends AbstractAppender {
	private static final String JSON =
			"{\"time\":\"%d{yyyy-MM-dd'T'HH:mm:ss.SSS}{UTC}Z\",\"level\":\"%p\",\"logger\":\"%enc{%c}{JSON}\","
			+ "\"thread\":\"%enc{%t}{JSON}\",\"message\":\"%enc{%m}{JSON}\",\"exception\":\"%enc{%ex}{JSON}\"}%n";

	private final LogQueue queue;

	private Log4jAppender(String name, Filter filter, Layout<? extends Serializable> layout, LogQueue queue) {
		super(name, filter, layout, true, Property.EMPTY_ARRAY);
		this.queue = queue;
	}

	/** Creates an appender from its configuration element. */
	@PluginFactory
	public static Log4jAppender create(@PluginAttribute("name") String name, @PluginAttribute("path") String path,
			@PluginAttribute(value = "queueBytes", defaultLong = 8 << 20) long queueBytes,
			@PluginAttribute(value = "waitMillis", defaultLong = 100) long waitMillis,
			@PluginElement("Filter") Filter filter,
			@PluginElement("Layout") Layout<? extends Serializable> layout) {
		if (name == null) {
			LOGGER.error("the Weir appender has no name");
			return null;
		}
		Layout<? extends Serializable> form = layout == null
				? PatternLayout.newBuilder().withPattern(JSON).withAlwaysWriteExceptions(false).build() : layout;
		return new Log4jAppender(name, filter, form, new LogQueue(path, queueBytes, Duration.ofMillis(waitMillis)));
	}

	/** Returns the number of events dropped so far. */
	public long dropped() {
		return queue.dropped();
	}

	@Override
	public void append(LogEvent event) {
		queue.add(getLayout().toByteArray(event));
	}

	@Override
	public boolean stop(long timeout, TimeUnit unit) {
		setStopping();
		long lost = queue.close(timeout > 0 ? Duration.of(timeout, unit.toChronoUnit()) : Duration.ofSeconds(5));
		if (lost > 0) {
			LOGGER.warn("{} log events were dropped", lost);
		}
		return super.stop(timeout, unit, true);
	}
}

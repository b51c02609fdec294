package io.github.weiragent;

import java.nio.charset.StandardCharsets;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.layout.AbstractStringLayout;
import org.apache.logging.log4j.core.layout.PatternLayout;
import org.apache.logging.log4j.core.util.JsonUtils;

/** The default layout of the Log4j appender: one JSON object, with the MDC under "mdc" if there is one. */
final class Log4jJson extends AbstractStringLayout {
	private static final String FIELDS =
			"{\"time\":\"%d{yyyy-MM-dd'T'HH:mm:ss.SSS}{UTC}Z\",\"level\":\"%p\",\"logger\":\"%enc{%c}{JSON}\","
			+ "\"thread\":\"%enc{%t}{JSON}\",\"message\":\"%enc{%m}{JSON}\",\"exception\":\"%enc{%ex}{JSON}\"";

	// The application chooses the version of Log4j, and the setters that replace these methods are new in 2.26.
	@SuppressWarnings("deprecation")
	private final PatternLayout fields =
			PatternLayout.newBuilder().withPattern(FIELDS).withAlwaysWriteExceptions(false).build();

	Log4jJson() {
		super(StandardCharsets.UTF_8);
	}

	@Override
	public String toSerializable(LogEvent event) {
		StringBuilder json = new StringBuilder(fields.toSerializable(event));
		if (!event.getContextData().isEmpty()) {
			json.append(",\"mdc\":{");
			event.getContextData().<Object>forEach((key, value) -> {
				quote(json, key).append(':');
				(value == null ? json.append("null") : quote(json, value.toString())).append(',');
			});
			json.setCharAt(json.length() - 1, '}');
		}
		return json.append('}').toString();
	}

	private static StringBuilder quote(StringBuilder json, String text) {
		JsonUtils.quoteAsString(text, json.append('"'));
		return json.append('"');
	}
}

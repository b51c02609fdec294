package io.github.weiragent;

/**
 * The result of sending one record with a producer.
 *
 * @param state whether the record is stored
 * @param error the cause of the failure, or null if state is ACKED
 */
public record Outcome(State state, WeirException error) {
	static final Outcome ACKED = new Outcome(State.ACKED, null);

	static Outcome of(WeirException error) {
		return new Outcome(error.state(), error);
	}
}

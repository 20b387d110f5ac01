// Explains the names that the server or a client library has chosen.

export const DEFAULT_ACCOUNT = "$G";

export const accountName = (account) => (account === DEFAULT_ACCOUNT ? "default account" : account);
export const describeAccount = (account) => (account === DEFAULT_ACCOUNT ? accountName(account) : `account ${account}`);

export const consumerPage = ({ account, stream, name }, tab) => `#consumer?${new URLSearchParams({ account, stream, consumer: name, tab })}`;

// The streams that hold something else: the prefix of the name, what it is, and the section that shows it.
const HOLDERS = [["KV_", "Key-value bucket", "keys"], ["OBJ_", "Object store", "objects"]];

// What a stream holds, and the section and parameters that show its contents.
export function contentsOf(stream) {
  const [prefix, noun, section] = HOLDERS.find(([each]) => stream.startsWith(each)) ?? [];
  if (!prefix) return { about: stream.startsWith("$MQTT_") ? "Data of MQTT clients" : "", section: "stream", parameters: { stream } };
  const bucket = stream.slice(prefix.length);
  return { about: `${noun} “${bucket}”`, section, parameters: { bucket } };
}

import { useChat } from "@ai-sdk/react";
import { useEffect } from "react";

/** Returns the parts that the model is adding to a stored message. */
export function useAnswer(stream: string) {
  const { messages, resumeStream, error } = useChat({ id: stream, resume: true });
  useEffect(() => {
    if (!error || error.message.includes('"unauthenticated"')) return;
    const timer = setTimeout(resumeStream, 1000);
    return () => clearTimeout(timer);
  }, [error]);
  return messages.at(-1)?.parts ?? [];
}

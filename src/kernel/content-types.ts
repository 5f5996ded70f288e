// Classifies media types, so that all parts agree on which values are text or JSON.

/** The content type of a response that lists a record's siblings. */
export const SIBLINGS_TYPE = "application/vnd.starling.siblings+json";

export function isJsonType(contentType: string): boolean {
  return /^application\/(?:[\w.-]+\+)?json(?:$|[; ])/i.test(contentType);
}

/** Is this a type of text? The type of HTML forms is ASCII by definition, and `curl -d` sends any text with it. */
export function isTextType(contentType: string): boolean {
  return /^(?:text\/[^;]*|application\/x-www-form-urlencoded)(?:; *charset=utf-8)?$/i.test(contentType);
}

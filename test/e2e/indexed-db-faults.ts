/** A script for a page. Its functions make IndexedDB fail in ways that a test can't get from Chromium. */
export const FAULTS = `
const connections = [];
let [dropsNext, losesNext, lost] = [false, false, 0];

const { open } = IDBFactory.prototype;
IDBFactory.prototype.open = function (...all) {
  const opening = open.apply(this, all);
  opening.addEventListener("success", () => {
    connections.push(opening.result);
    if (dropsNext) opening.result.close();
    dropsNext = false;
  });
  return opening;
};

const { transaction } = IDBDatabase.prototype;
IDBDatabase.prototype.transaction = function (...all) {
  const made = transaction.apply(this, all);
  if (losesNext && made.mode === "readwrite") {
    losesNext = false;
    made.addEventListener("complete", (event) => {
      event.stopImmediatePropagation();
      lost++;
      this.close();
      made.dispatchEvent(new Event("abort"));
    });
  }
  return made;
};

const dropNextConnection = () => void (dropsNext = true);
/** The next write is committed, but the page sees an abort, as when the browser's storage process crashes. */
const loseNextCommit = () => void (losesNext = true);
const lostCommits = () => lost;

/** Later writes wait until the connection is closed. */
function blockWrites() {
  const queue = connections.at(-1).transaction("queue", "readwrite").objectStore("queue");
  const spin = () => (queue.count().onsuccess = spin);
  spin();
}

/** With a DataCloneError, put throws. With any other error, its transaction is aborted. */
function refuseBlobs(name) {
  const hasBlob = (value) => value instanceof Blob || (Object(value) === value && Object.values(value).some(hasBlob));
  const error = new DOMException("Error preparing Blob/File data to be stored in object store", name);
  const { put } = IDBObjectStore.prototype;
  IDBObjectStore.prototype.put = function (value, key) {
    if (hasBlob(value) && name === "DataCloneError") throw error;
    const request = put.call(this, value, key);
    if (hasBlob(value))
      request.onsuccess = () => Object.defineProperty(this.transaction, "error", { value: error }).abort();
    return request;
  };
}
`;

interface TextFormProps {
  readonly label: string;
  readonly value: string;
  readonly action: string;
  readonly onText: (text: string) => void;
}

export function TextForm({ label, value, action, onText }: TextFormProps) {
  return (
    <form
      className="row"
      onSubmit={(event) => {
        event.preventDefault();
        onText(String(new FormData(event.currentTarget).get("text")).trim());
      }}
    >
      <input name="text" aria-label={label} placeholder={label} defaultValue={value} required />
      <button type="submit">{action}</button>
    </form>
  );
}
